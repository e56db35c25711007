# Resources for Envoy, and the parameters of GatewayClasses. The operator checks them, and writes the result to the status.
apiVersion: v1
kind: List
items:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: ciliumenvoyconfigs.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
    spec:
      group: cilium.io
      scope: Namespaced
      names: {kind: CiliumEnvoyConfig, plural: ciliumenvoyconfigs, shortNames: [cec], categories: [cilium]}
      versions: &versions
        - name: v2
          served: true
          storage: true
          subresources: {status: {}}
          additionalPrinterColumns:
            - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
            - {name: Valid, type: string, jsonPath: ".status.conditions[?(@.type=='Valid')].status"}
          schema:
            openAPIV3Schema:
              type: object
              required: [spec]
              properties:
                spec:
                  type: object
                  required: [resources]
                  properties:
                    services: &objects {type: array, items: &any {type: object, x-kubernetes-preserve-unknown-fields: true}}
                    backendServices: *objects
                    resources: *objects
                    nodeSelector: *any
                status: *any
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: ciliumclusterwideenvoyconfigs.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
    spec:
      group: cilium.io
      scope: Cluster
      names: {kind: CiliumClusterwideEnvoyConfig, plural: ciliumclusterwideenvoyconfigs, shortNames: [ccec], categories: [cilium]}
      versions: *versions
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: ciliumgatewayclassconfigs.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
    spec:
      group: cilium.io
      scope: Namespaced
      names: {kind: CiliumGatewayClassConfig, plural: ciliumgatewayclassconfigs, shortNames: [cgcc], categories: [cilium]}
      versions:
        - name: v2alpha1
          served: true
          storage: true
          subresources: {status: {}}
          additionalPrinterColumns:
            - {name: Accepted, type: string, jsonPath: ".status.conditions[?(@.type=='Accepted')].status"}
            - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
          schema:
            openAPIV3Schema:
              type: object
              properties:
                spec:
                  type: object
                  properties: {description: {type: string}, service: *any, httpOptions: *any, telemetry: *any, envoy: *any}
                status: *any
