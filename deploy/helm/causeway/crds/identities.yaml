# The operator writes one for each identity, unless identityAllocationMode is kvstore. Its name is the number.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumidentities.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumIdentity, plural: ciliumidentities, shortNames: [ciliumid], categories: [cilium]}
  versions:
    - name: v2
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Namespace, type: string, jsonPath: '.metadata.labels.io\.kubernetes\.pod\.namespace'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          required: [security-labels]
          properties:
            security-labels: {type: object, additionalProperties: {type: string}}
