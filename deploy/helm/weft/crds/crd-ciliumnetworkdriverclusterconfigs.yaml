---
# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# Written by make generate from api/v2alpha1: edit the types there.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    controller-gen.kubebuilder.io/version: v0.23.0
  name: ciliumnetworkdriverclusterconfigs.cilium.io
spec:
  group: cilium.io
  names:
    categories:
    - cilium
    kind: CiliumNetworkDriverClusterConfig
    listKind: CiliumNetworkDriverClusterConfigList
    plural: ciliumnetworkdriverclusterconfigs
    shortNames:
    - ndcc
    singular: ciliumnetworkdriverclusterconfig
  scope: Cluster
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.nodeCount
      name: Nodes
      type: integer
    - jsonPath: .status.conditions[?(@.type=="cilium.io/ConflictingClusterConfiguration")].status
      name: Conflicting
      type: string
    - jsonPath: .status.conditions[?(@.type=="Accepted")].status
      name: Accepted
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v2alpha1
    schema:
      openAPIV3Schema:
        description: CiliumNetworkDriverClusterConfig configures the network driver
          on all nodes that it selects.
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
            description: CiliumNetworkDriverClusterConfigSpec selects nodes and gives
              their configuration.
            properties:
              nodeSelector:
                description: NodeSelector selects nodes by label. If absent or empty,
                  it selects all nodes.
                properties:
                  matchExpressions:
                    description: matchExpressions is a list of label selector requirements.
                      The requirements are ANDed.
                    items:
                      description: |-
                        A label selector requirement is a selector that contains values, a key, and an operator that
                        relates the key and values.
                      properties:
                        key:
                          description: key is the label key that the selector applies
                            to.
                          type: string
                        operator:
                          description: |-
                            operator represents a key's relationship to a set of values.
                            Valid operators are In, NotIn, Exists and DoesNotExist.
                          type: string
                        values:
                          description: |-
                            values is an array of string values. If the operator is In or NotIn,
                            the values array must be non-empty. If the operator is Exists or DoesNotExist,
                            the values array must be empty. This array is replaced during a strategic
                            merge patch.
                          items:
                            type: string
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      type: string
                    description: |-
                      matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels
                      map is equivalent to an element of matchExpressions, whose key field is "key", the
                      operator is "In", and the values array contains only "value". The requirements are ANDed.
                    type: object
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - message: 'nodeSelector: an operator must be In, NotIn, Exists or
                    DoesNotExist'
                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                    e.operator in [''In'', ''NotIn'', ''Exists'', ''DoesNotExist''])'
                - message: 'nodeSelector: In and NotIn must have values, Exists and
                    DoesNotExist must have none'
                  rule: '!has(self.matchExpressions) || self.matchExpressions.all(e,
                    (has(e.values) && size(e.values) > 0) == (e.operator.endsWith(''In'')))'
              spec:
                description: Spec is copied to each selected node's CiliumNetworkDriverNodeConfig.
                properties:
                  deviceManagerConfigs:
                    description: DeviceManagerConfigs enables and configures device
                      discovery.
                    properties:
                      dummy:
                        description: Dummy advertises dummy links, for trying the
                          driver without hardware.
                        properties:
                          count:
                            description: Count is the number of links, named dummy0
                              to dummy<count-1>.
                            maximum: 4096
                            minimum: 0
                            type: integer
                          enabled:
                            description: Enabled turns the manager on.
                            type: boolean
                        type: object
                      hostNIC:
                        description: HostNIC advertises whole host interfaces.
                        properties:
                          enabled:
                            description: Enabled turns the manager on.
                            type: boolean
                          ifNames:
                            description: IfNames lists the interfaces. Each is advertised
                              only while it is down and unused.
                            items:
                              maxLength: 15
                              minLength: 1
                              type: string
                            maxItems: 256
                            type: array
                            x-kubernetes-list-type: set
                        type: object
                      rdma:
                        description: RDMA advertises InfiniBand and other RDMA devices,
                          without their network links.
                        properties:
                          enabled:
                            description: Enabled turns the manager on.
                            type: boolean
                        type: object
                      sriov:
                        description: SRIOV advertises SR-IOV virtual functions (VFs).
                        properties:
                          enabled:
                            description: Enabled turns the manager on.
                            type: boolean
                          ifaces:
                            description: |-
                              Ifaces lists the physical functions (PFs) on which to create VFs. Existing VFs of other PFs are
                              also advertised if a pool matches them.
                            items:
                              description: SRIOVInterface is a physical function.
                              properties:
                                ifName:
                                  description: IfName is the PF's interface name on
                                    the host.
                                  maxLength: 15
                                  minLength: 1
                                  type: string
                                  x-kubernetes-validations:
                                  - message: 'ifName must be an interface name: neither
                                      . nor .., without slash, colon and white space'
                                    rule: '!(self in [''.'', ''..'']) && !self.matches(''[/:[:space:]]'')'
                                vfCount:
                                  description: VFCount is the number of VFs to create.
                                    0 leaves the PF unchanged.
                                  maximum: 65535
                                  minimum: 0
                                  type: integer
                              required:
                              - ifName
                              type: object
                            maxItems: 256
                            type: array
                            x-kubernetes-list-map-keys:
                            - ifName
                            x-kubernetes-list-type: map
                          sysBusPCIDevPath:
                            description: |-
                              SysBusPCIDevPath is accepted for compatibility and ignored. Set networkDriver.sysfs in the agent
                              configuration instead.
                            maxLength: 1024
                            pattern: ^(/.*)?$
                            type: string
                        type: object
                    type: object
                  draRegistrationMaxAttempts:
                    default: 10
                    description: |-
                      DRARegistrationMaxAttempts is the number of attempts before the driver reports itself degraded
                      and retries every 30 seconds. 0 selects the default.
                    format: int64
                    maximum: 1000000
                    minimum: 0
                    type: integer
                  draRegistrationRetryInterval:
                    default: 1
                    description: |-
                      DRARegistrationRetryInterval is the delay between kubelet registration attempts, in seconds. 0
                      selects the default.
                    format: int64
                    maximum: 3600
                    minimum: 0
                    type: integer
                  draRegistrationTimeout:
                    default: 5
                    description: DRARegistrationTimeout is the timeout of one attempt,
                      in seconds. 0 selects the default.
                    format: int64
                    maximum: 3600
                    minimum: 0
                    type: integer
                  driverName:
                    default: networkdriver.cilium.io
                    description: 'DriverName is the DRA driver''s name: a lower-case
                      DNS subdomain of at most 63 characters.'
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: driverName must be a lower-case DNS subdomain, such
                        as networkdriver.cilium.io
                      rule: self == '' || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                  pools:
                    description: Pools groups the devices to advertise. Order does
                      not matter.
                    items:
                      description: DevicePool is a named set of devices.
                      properties:
                        allowTrust:
                          description: |-
                            AllowTrust lets claims on this pool turn trust on and spoofchk off. Their pods can then impersonate
                            other hosts and receive their traffic.
                          type: boolean
                        allowVFIO:
                          description: AllowVFIO lets claims on this pool use the
                            parameters driver and vhostNet.
                          type: boolean
                        filter:
                          description: |-
                            Filter selects the pool's devices. An empty filter ({}) selects all. A pool without a filter is
                            not published.
                          properties:
                            deviceIDs:
                              description: DeviceIDs matches the PCI device ID, such
                                as 0x101e.
                              items:
                                maxLength: 6
                                type: string
                              maxItems: 256
                              type: array
                              x-kubernetes-list-type: set
                              x-kubernetes-validations:
                              - message: deviceIDs must be 0x and four hexadecimal
                                  digits in lower case, such as 0x101e
                                rule: self.all(i, i.matches('^0x[0-9a-f]{4}$'))
                            deviceManagers:
                              description: 'DeviceManagers matches the device manager:
                                sr-iov, host-nic, rdma or dummy.'
                              items:
                                maxLength: 63
                                minLength: 1
                                type: string
                              maxItems: 256
                              type: array
                              x-kubernetes-list-type: set
                            drivers:
                              description: Drivers matches the kernel driver, such
                                as mlx5_core or vfio-pci.
                              items:
                                maxLength: 64
                                type: string
                              maxItems: 256
                              type: array
                              x-kubernetes-list-type: set
                            ifNames:
                              description: IfNames matches the device's interface
                                name. A name may appear in only one pool.
                              items:
                                maxLength: 15
                                minLength: 1
                                type: string
                              maxItems: 256
                              type: array
                              x-kubernetes-list-type: set
                              x-kubernetes-validations:
                              - message: 'ifNames must be interface names: neither
                                  . nor .., without slash, colon and white space'
                                rule: self.all(n, !(n in ['.', '..']) && !n.matches('[/:[:space:]]'))
                            parentIfNames:
                              description: ParentIfNames is accepted for compatibility.
                                VFs ignore it, and other devices never match it.
                              items:
                                maxLength: 15
                                minLength: 1
                                type: string
                              maxItems: 256
                              type: array
                              x-kubernetes-list-type: set
                              x-kubernetes-validations:
                              - message: 'parentIfNames must be interface names: neither
                                  . nor .., without slash, colon and white space'
                                rule: self.all(n, !(n in ['.', '..']) && !n.matches('[/:[:space:]]'))
                            pciAddrs:
                              description: 'PCIAddrs are PCI addresses with domain,
                                in lower case: 0000:03:00.2.'
                              items:
                                maxLength: 16
                                type: string
                              maxItems: 256
                              type: array
                              x-kubernetes-list-type: set
                              x-kubernetes-validations:
                              - message: pciAddrs must be PCI addresses with domain,
                                  in lower case, such as 0000:03:00.2
                                rule: self.all(a, a.matches('^[0-9a-f]{4,8}:[0-9a-f]{2}:[01][0-9a-f][.][0-7]$'))
                            pfNames:
                              description: PFNames matches the interface name of a
                                VF's physical function.
                              items:
                                maxLength: 15
                                minLength: 1
                                type: string
                              maxItems: 256
                              type: array
                              x-kubernetes-list-type: set
                              x-kubernetes-validations:
                              - message: 'pfNames must be interface names: neither
                                  . nor .., without slash, colon and white space'
                                rule: self.all(n, !(n in ['.', '..']) && !n.matches('[/:[:space:]]'))
                            vendorIDs:
                              description: VendorIDs matches the PCI vendor ID, such
                                as 0x15b3.
                              items:
                                maxLength: 6
                                type: string
                              maxItems: 256
                              type: array
                              x-kubernetes-list-type: set
                              x-kubernetes-validations:
                              - message: vendorIDs must be 0x and four hexadecimal
                                  digits in lower case, such as 0x15b3
                                rule: self.all(i, i.matches('^0x[0-9a-f]{4}$'))
                          type: object
                        name:
                          description: |-
                            Name is a lower-case DNS subdomain of at most 64 characters. In ResourceSlices the pool is
                            <node>/<name>, and the device attribute "pool" has this name.
                          maxLength: 64
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: name must be a lower-case DNS subdomain, such
                              as fast-net
                            rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        shared:
                          description: |-
                            Shared lets any number of claims use each device at once. The filter's deviceManagers must be
                            [rdma], and the cluster needs the feature gate DRAConsumableCapacity.
                          type: boolean
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                type: object
            required:
            - spec
            type: object
          status:
            description: CiliumNetworkDriverClusterConfigStatus is the state observed
              by the operator.
            properties:
              conditions:
                description: Conditions are of the types Accepted and cilium.io/ConflictingClusterConfiguration.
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
              nodeCount:
                description: NodeCount is the number of nodes that use this configuration.
                format: int32
                type: integer
              nodes:
                description: Nodes lists those nodes. Long lists are truncated.
                items:
                  type: string
                type: array
                x-kubernetes-list-type: atomic
              observedGeneration:
                description: ObservedGeneration is the generation that this status
                  describes.
                format: int64
                type: integer
            type: object
        required:
        - metadata
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
