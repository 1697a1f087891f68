# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# The Network Plumbing Working Group's IPAMClaim API. OVN-Kubernetes and KubeVirt add-ons install it
# too; create this one only if the cluster has none. It keeps the fields that Weft does not use.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ipamclaims.k8s.cni.cncf.io
spec:
  group: k8s.cni.cncf.io
  scope: Namespaced
  names: {kind: IPAMClaim, listKind: IPAMClaimList, plural: ipamclaims, singular: ipamclaim}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Network, type: string, jsonPath: .spec.network}
        - {name: Addresses, type: string, jsonPath: .status.ips}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: Keeps the addresses of one interface while its pods are replaced.
          type: object
          properties:
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              required: [network, interface]
              properties:
                network: {type: string, description: The name in the network's CNI configuration.}
                interface: {type: string, description: The interface's name in the pod.}
            status:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                ips: {type: array, items: {type: string}, description: The addresses with their prefix lengths.}
