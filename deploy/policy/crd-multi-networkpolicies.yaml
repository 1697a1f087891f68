# Copyright The Weft Authors.
# SPDX-License-Identifier: Apache-2.0

# The Network Plumbing Working Group's MultiNetworkPolicy API. OVN-Kubernetes and the multi-networkpolicy
# daemons install it too; create this one only if the cluster has none. Like theirs, it checks only types.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: multi-networkpolicies.k8s.cni.cncf.io
spec:
  group: k8s.cni.cncf.io
  scope: Namespaced
  names: {kind: MultiNetworkPolicy, listKind: MultiNetworkPolicyList, plural: multi-networkpolicies, singular: multi-networkpolicy, shortNames: [multi-policy]}
  versions:
    - name: v1beta1
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Networks, type: string, jsonPath: '.metadata.annotations.k8s\.v1\.cni\.cncf\.io/policy-for'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          description: A NetworkPolicy for the secondary networks in the annotation k8s.v1.cni.cncf.io/policy-for.
          type: object
          properties:
            spec:
              description: The same fields as in a NetworkPolicy; see kubectl explain networkpolicy.spec.
              type: object
              required: [podSelector]
              properties:
                podSelector: &selector
                  type: object
                  properties:
                    matchLabels: {type: object, additionalProperties: {type: string}}
                    matchExpressions:
                      type: array
                      items:
                        type: object
                        required: [key, operator]
                        properties: {key: {type: string}, operator: {type: string}, values: {type: array, items: {type: string}}}
                policyTypes: {type: array, items: {type: string}}
                ingress:
                  type: array
                  items:
                    type: object
                    properties:
                      from: &peers
                        type: array
                        items:
                          type: object
                          properties:
                            podSelector: *selector
                            namespaceSelector: *selector
                            ipBlock:
                              type: object
                              required: [cidr]
                              properties: {cidr: {type: string}, except: {type: array, items: {type: string}}}
                      ports: &ports
                        type: array
                        items:
                          type: object
                          properties:
                            protocol: {type: string}
                            port: {x-kubernetes-int-or-string: true}
                            endPort: {type: integer, format: int32}
                egress:
                  type: array
                  items:
                    type: object
                    properties: {to: *peers, ports: *ports}
