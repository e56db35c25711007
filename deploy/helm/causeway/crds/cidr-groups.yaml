# Ranges of addresses that policies refer to.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumcidrgroups.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumCIDRGroup, plural: ciliumcidrgroups, shortNames: [ccg], categories: [cilium]}
  versions:
    - name: v2
      served: true
      storage: true
      schema: &schema
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [externalCIDRs]
              properties:
                externalCIDRs: {type: array, items: {type: string, format: cidr}}
    - {name: v2alpha1, served: true, storage: false, schema: *schema}
