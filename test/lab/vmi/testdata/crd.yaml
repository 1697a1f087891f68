# The parts of KubeVirt's CRD that affect the API server: its columns, and no status subresource.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: virtualmachineinstances.kubevirt.io
spec:
  group: kubevirt.io
  scope: Namespaced
  names: {kind: VirtualMachineInstance, plural: virtualmachineinstances, singular: virtualmachineinstance, shortNames: [vmi, vmis]}
  versions:
    - name: v1
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Phase, type: string, jsonPath: .status.phase}
        - {name: IP, type: string, jsonPath: ".status.interfaces[0].ipAddress"}
        - {name: NodeName, type: string, jsonPath: .status.nodeName}
        - {name: Ready, type: string, jsonPath: ".status.conditions[?(@.type=='Ready')].status"}
        - {name: Live-Migratable, type: string, priority: 1, jsonPath: ".status.conditions[?(@.type=='LiveMigratable')].status"}
        - {name: Paused, type: string, priority: 1, jsonPath: ".status.conditions[?(@.type=='Paused')].status"}
      schema:
        openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
