# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Written by make generate from api/v1alpha1: edit the types there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: addressleases.weftnet.github.io
spec:
  group: weftnet.github.io
  names:
    kind: AddressLease
    listKind: AddressLeaseList
    plural: addressleases
    singular: addresslease
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.address
      name: Address
      type: string
    - jsonPath: .spec.space
      name: Space
      type: string
    - jsonPath: .spec.holders[0].pod.namespace
      name: Namespace
      type: string
    - jsonPath: .spec.holders[0].pod.name
      name: Pod
      type: string
    - jsonPath: .spec.holders[0].node
      name: Node
      type: string
    - jsonPath: .spec.claim.name
      name: Claim
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: |-
          AddressLease reserves one IP address. Its name is derived from the space and the address, so the
          API server rejects a second lease. Deleting a lease that is in use can cause a duplicate address.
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
          spec:
            description: Spec names the address and its users.
            properties:
              address:
                description: Address is an IPv4 or IPv6 address without a prefix length.
                maxLength: 45
                type: string
              claim:
                description: Claim is the IPAMClaim that keeps the address while it
                  has no holder.
                properties:
                  name:
                    description: Name is the object's name.
                    type: string
                  namespace:
                    description: Namespace is the object's namespace.
                    type: string
                  uid:
                    description: UID distinguishes objects that had the same name.
                    type: string
                required:
                - name
                - namespace
                type: object
              holders:
                description: Holders lists the interfaces that may have the address.
                  A live migration has two.
                items:
                  description: Holder is one attempt to give an address to an interface.
                  properties:
                    container:
                      description: Container is the ID of the pod's sandbox, if known.
                      type: string
                    interface:
                      description: Interface is the name of the interface in the pod.
                      type: string
                    journal:
                      description: Journal identifies the node's state directory.
                        It is empty for an imported address.
                      type: string
                    network:
                      description: Network is set if the interface has the address
                        on another network than the lease's.
                      type: string
                    node:
                      description: Node is the node of the interface.
                      maxLength: 253
                      type: string
                    pod:
                      description: Pod is the pod of the interface.
                      properties:
                        name:
                          description: Name is the object's name.
                          type: string
                        namespace:
                          description: Namespace is the object's namespace.
                          type: string
                        uid:
                          description: UID distinguishes objects that had the same
                            name.
                          type: string
                      required:
                      - name
                      - namespace
                      type: object
                    record:
                      description: Record names the record in the state directory
                        that has the token.
                      type: string
                    token:
                      description: Token identifies the attempt. It is not a secret,
                        and is empty for an imported address.
                      type: string
                  required:
                  - node
                  - pod
                  type: object
                maxItems: 256
                type: array
                x-kubernetes-list-type: atomic
              network:
                description: Network is the NetworkAttachmentDefinition that the address
                  was leased for, as namespace/name.
                type: string
              space:
                description: Space is the network_name of the IPAM configuration.
                  An address is unique within its space.
                type: string
            required:
            - address
            type: object
        required:
        - spec
        type: object
    selectableFields:
    - jsonPath: .spec.network
    - jsonPath: .spec.space
    served: true
    storage: true
    subresources: {}
