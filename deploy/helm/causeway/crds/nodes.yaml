# Each agent writes one. The operator gives a node the ranges in spec.ipam.podCIDRs, if it has none yet.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumnodes.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumNode, plural: ciliumnodes, shortNames: [cn, ciliumn], categories: [cilium]}
  versions:
    - name: v2
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: CiliumInternalIP, type: string, jsonPath: ".spec.addresses[?(@.type=='CiliumInternalIP')].ip"}
        - {name: InternalIP, type: string, jsonPath: ".spec.addresses[?(@.type=='InternalIP')].ip"}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              x-kubernetes-preserve-unknown-fields: true
              properties:
                ipam:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
                  properties:
                    podCIDRs: {type: array, items: {type: string, format: cidr}}
