# Agents write one for each pod.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumendpoints.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Namespaced
  names: {kind: CiliumEndpoint, plural: ciliumendpoints, shortNames: [cep, ciliumep], categories: [cilium]}
  versions:
    - name: v2
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Security Identity, type: integer, jsonPath: .status.identity.id}
        - {name: Endpoint State, type: string, jsonPath: .status.state}
        - {name: IPv4, type: string, jsonPath: ".status.networking.addressing[0].ipv4"}
        - {name: IPv6, type: string, jsonPath: ".status.networking.addressing[0].ipv6"}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
