# Pools of pod addresses, for ipam.mode=multi-pool.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumpodippools.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumPodIPPool, plural: ciliumpodippools, shortNames: [cpip], categories: [cilium]}
  versions:
    - name: v2alpha1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              properties:
                ipv4: &ranges
                  type: object
                  required: [cidrs, maskSize]
                  properties:
                    cidrs: {type: array, items: {type: string, format: cidr}}
                    maskSize: {type: integer, minimum: 1, maximum: 128}
                ipv6: *ranges
                allowFirstIP: {type: boolean}
                allowLastIP: {type: boolean}
                podSelector: &selector {type: object, x-kubernetes-preserve-unknown-fields: true}
                namespaceSelector: *selector
