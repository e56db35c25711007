# The two kinds of policies. Their schemas have every field of Cilium 1.20, so that kubectl refuses a misspelt one. Whether
# Causeway can enforce a policy is in its status. They are one list because they share the schema.
apiVersion: v1
kind: List
items:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: ciliumnetworkpolicies.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
    spec:
      group: cilium.io
      scope: Namespaced
      names: {kind: CiliumNetworkPolicy, plural: ciliumnetworkpolicies, shortNames: [cnp, ciliumnp], categories: [cilium, ciliumpolicy]}
      versions: &versions
        - name: v2
          served: true
          storage: true
          subresources: {status: {}}
          additionalPrinterColumns:
            - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
            - {name: Valid, type: string, jsonPath: ".status.conditions[?(@.type=='Valid')].status"}
            - {name: Message, type: string, priority: 1, jsonPath: ".status.conditions[?(@.type=='Valid')].message"}
          schema:
            openAPIV3Schema:
              type: object
              properties:
                status: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
                spec: &rule
                  type: object
                  oneOf: [{required: [endpointSelector]}, {required: [nodeSelector]}]
                  properties:
                    description: &text {type: string}
                    labels: &objects {type: array, items: *any}
                    log: *any
                    enableDefaultDeny: {type: object, properties: {ingress: {type: boolean}, egress: {type: boolean}}}
                    endpointSelector: &selector
                      type: object
                      x-kubernetes-map-type: atomic
                      properties:
                        matchLabels: {type: object, additionalProperties: *text}
                        matchExpressions:
                          type: array
                          items:
                            type: object
                            required: [key, operator]
                            properties:
                              key: *text
                              operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist]}
                              values: &texts {type: array, items: *text}
                    nodeSelector: *selector
                    ingress: &ingress
                      type: array
                      items:
                        type: object
                        properties:
                          fromEndpoints: &selectors {type: array, items: *selector}
                          fromNodes: *selectors
                          fromRequires: &removed {type: array, maxItems: 0, items: *text}
                          fromGroups: *objects
                          fromEntities: &entities
                            type: array
                            items:
                              type: string
                              enum: [all, cluster, cluster-mesh, health, host, ingress, init, kube-apiserver, none, remote-node, unmanaged, world]
                          fromCIDR: &cidrs {type: array, items: &cidr {type: string, format: cidr}}
                          fromCIDRSet: &cidrSets
                            type: array
                            items: {type: object, properties: {cidr: *cidr, except: *cidrs, cidrGroupRef: *text, cidrGroupSelector: *selector}}
                          authentication: *any
                          icmps: *objects
                          toPorts: &ports
                            type: array
                            items:
                              type: object
                              properties:
                                ports:
                                  type: array
                                  items:
                                    type: object
                                    properties:
                                      port: *text
                                      endPort: {type: integer, minimum: 0, maximum: 65535}
                                      protocol: {type: string, enum: [ANY, TCP, UDP, SCTP, AH, ESP, GRE, IGMP, IPIP, IPV6, VRRP]}
                                rules: *any
                                listener: *any
                                serverNames: *texts
                                originatingTLS: *any
                                terminatingTLS: *any
                    ingressDeny: *ingress
                    egress: &egress
                      type: array
                      items:
                        type: object
                        properties:
                          toEndpoints: *selectors
                          toNodes: *selectors
                          toRequires: *removed
                          toGroups: *objects
                          toEntities: *entities
                          toCIDR: *cidrs
                          toCIDRSet: *cidrSets
                          toServices: *objects
                          toFQDNs: {type: array, items: {type: object, properties: {matchName: *text, matchPattern: *text}}}
                          authentication: *any
                          icmps: *objects
                          toPorts: *ports
                    egressDeny: *egress
                specs: {type: array, items: *rule}
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: ciliumclusterwidenetworkpolicies.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
    spec:
      group: cilium.io
      scope: Cluster
      names: {kind: CiliumClusterwideNetworkPolicy, plural: ciliumclusterwidenetworkpolicies, shortNames: [ccnp], categories: [cilium, ciliumpolicy]}
      versions: *versions
