# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Written by make generate from api/v1alpha1: edit the types there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: vminetworkreports.weftnet.github.io
spec:
  group: weftnet.github.io
  names:
    kind: VMINetworkReport
    listKind: VMINetworkReportList
    plural: vminetworkreports
    shortNames:
    - vminr
    singular: vminetworkreport
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.interfaces[0].ipAddress
      name: IP
      type: string
    - jsonPath: .status.addresses
      name: Addresses
      type: string
    - jsonPath: .status.guestAgent
      name: Guest Agent
      type: string
    - jsonPath: .status.conditions[?(@.type=="Readable")].status
      name: Readable
      type: string
    - jsonPath: .status.conditions[?(@.type=="StatusAgrees")].status
      name: Agrees
      type: string
    - jsonPath: .status.warnings[0].code
      name: Warning
      type: string
    - jsonPath: .status.node
      name: Node
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          VMINetworkReport shows the network interfaces of the VirtualMachineInstance with the same name.
          The Weft agent on the VM's node writes it, and it is deleted with the VirtualMachineInstance.
        properties:
          apiVersion:
            description: |-
              APIVersion defines the versioned schema of this representation of an object.
              Servers should convert recognized schemas to the latest internal value, and
              may reject unrecognized values.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#resources
            type: string
          kind:
            description: |-
              Kind is a string value representing the REST resource this object represents.
              Servers may infer this from the endpoint the client submits requests to.
              Cannot be updated.
              In CamelCase.
              More info: https://git.k8s.io/community/contributors/devel/sig-architecture/api-conventions.md#types-kinds
            type: string
          metadata:
            type: object
          status:
            description: Status is the observed state. It is not a subresource, so
              one request creates a full report.
            properties:
              addresses:
                description: Addresses summarizes the first named interfaces as name=address,
                  for display.
                type: string
              conditions:
                description: Conditions are Readable and StatusAgrees.
                items:
                  description: Condition contains details for one aspect of the current
                    state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: |-
                        lastTransitionTime is the last time the condition transitioned from one status to another.
                        This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      default: ""
                      description: |-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      maxLength: 32768
                      type: string
                    observedGeneration:
                      description: |-
                        observedGeneration represents the .metadata.generation that the condition was set based upon.
                        For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date
                        with respect to the current state of the instance.
                      format: int64
                      minimum: 0
                      type: integer
                    reason:
                      description: |-
                        reason contains a programmatic identifier indicating the reason for the condition's last transition.
                        Producers of specific condition types may define expected values and meanings for this field,
                        and whether the values are considered a guaranteed API.
                        The value should be a CamelCase string.
                        This field may not be empty.
                      maxLength: 1024
                      minLength: 1
                      pattern: ^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      enum:
                      - "True"
                      - "False"
                      - Unknown
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      maxLength: 316
                      pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?(([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9])$
                      type: string
                  required:
                  - lastTransitionTime
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              differences:
                description: Differences lists the lasting errors in the VirtualMachineInstance's
                  status.interfaces.
                items:
                  type: string
                maxItems: 17
                type: array
              guestAgent:
                description: GuestAgent is connected, silent (its data is stale),
                  disconnected or unknown.
                type: string
              interfaces:
                description: Interfaces lists the merged interfaces, starting with
                  the primary network.
                items:
                  description: Interface has the fields of a VirtualMachineInstance
                    status entry, and the origin of each value.
                  properties:
                    infoSource:
                      description: 'InfoSource lists the sources that know the interface:
                        domain, guest-agent, multus-status, pod-status.'
                      type: string
                    interfaceName:
                      description: InterfaceName is the link's name in the guest.
                      type: string
                    ipAddress:
                      description: IP is the first of ipAddresses.
                      type: string
                    ipAddresses:
                      description: IPs lists the addresses, without prefix lengths.
                      items:
                        type: string
                      maxItems: 32
                      type: array
                    linkState:
                      description: LinkState is up or down.
                      type: string
                    mac:
                      description: MAC is the hardware address.
                      type: string
                    name:
                      description: Name is the interface's name in the spec. It is
                        empty if only the guest has the interface.
                      type: string
                    observedAddresses:
                      description: |-
                        ObservedAddresses lists the addresses seen in the guest's ARP and neighbour discovery packets, if
                        vmi.observedAddresses is on and no other source has one. The guest chooses them, and they may be
                        out of date.
                      items:
                        type: string
                      maxItems: 8
                      type: array
                    podInterfaceName:
                      description: PodInterfaceName is the link's name in the launcher
                        pod.
                      type: string
                    queueCount:
                      description: QueueCount is the number of device queues.
                      format: int32
                      type: integer
                    rejected:
                      description: Rejected lists values that were not used, such
                        as a guest's address behind masquerade.
                      items:
                        description: Value is a field value with its origin.
                        properties:
                          field:
                            description: Field is the name of the interface field.
                            type: string
                          rule:
                            description: Rule is the merge rule that chose or rejected
                              the value.
                            type: string
                          source:
                            description: Source is where the value was read, such
                              as pod-cache or guest-agent.
                            type: string
                          value:
                            description: Value is empty if the rule cleared the field.
                            type: string
                        required:
                        - field
                        - rule
                        - source
                        type: object
                      type: array
                    values:
                      description: Values gives the origin of each value above.
                      items:
                        description: Value is a field value with its origin.
                        properties:
                          field:
                            description: Field is the name of the interface field.
                            type: string
                          rule:
                            description: Rule is the merge rule that chose or rejected
                              the value.
                            type: string
                          source:
                            description: Source is where the value was read, such
                              as pod-cache or guest-agent.
                            type: string
                          value:
                            description: Value is empty if the rule cleared the field.
                            type: string
                        required:
                        - field
                        - rule
                        - source
                        type: object
                      type: array
                  type: object
                maxItems: 256
                type: array
              node:
                description: Node is the node that runs the VM.
                type: string
              pod:
                description: Pod is the name of the virt-launcher pod.
                type: string
              state:
                description: State is running, paused, off or unknown. A guest that
                  is frozen for a snapshot is paused.
                type: string
              warnings:
                description: Warnings lists current problems, such as the reason for
                  a missing address.
                items:
                  description: Warning describes a problem with a VM's interfaces.
                  properties:
                    code:
                      description: Code is a stable identifier, such as no-address.
                      type: string
                    interface:
                      description: Interface is the affected interface. It is empty
                        if the warning concerns the whole VM.
                      type: string
                    text:
                      description: Text describes the problem.
                      type: string
                  required:
                  - code
                  - text
                  type: object
                maxItems: 17
                type: array
            required:
            - guestAgent
            - node
            - state
            type: object
        required:
        - status
        type: object
    served: true
    storage: true
    subresources: {}
