# BGP. What these schemas leave open, the operator checks: it sets the condition Valid, and writes an Event.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumbgpclusterconfigs.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumBGPClusterConfig, plural: ciliumbgpclusterconfigs, shortNames: [cbgpcluster], categories: [cilium, ciliumbgp]}
  versions:
    - name: v2
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Valid, type: string, jsonPath: '.status.conditions[?(@.type=="Valid")].status'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema: &schema
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              required: [bgpInstances]
              properties:
                nodeSelector: *any
                bgpInstances: {type: array, minItems: 1, maxItems: 16, items: *any}
    - {name: v2alpha1, served: true, storage: false, subresources: {status: {}}, schema: *schema}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumbgppeerconfigs.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumBGPPeerConfig, plural: ciliumbgppeerconfigs, shortNames: [cbgppeer], categories: [cilium, ciliumbgp]}
  versions:
    - name: v2
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Valid, type: string, jsonPath: '.status.conditions[?(@.type=="Valid")].status'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema: &schema
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              properties:
                transport: *any
                timers: *any
                authSecretRef: {type: string}
                gracefulRestart: *any
                ebgpMultihop: {type: integer, minimum: 1, maximum: 255}
                bfd: *any
                families: {type: array, items: *any}
    - {name: v2alpha1, served: true, storage: false, subresources: {status: {}}, schema: *schema}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumbgpadvertisements.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumBGPAdvertisement, plural: ciliumbgpadvertisements, shortNames: [cbgpadvert], categories: [cilium, ciliumbgp]}
  versions:
    - name: v2
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Valid, type: string, jsonPath: '.status.conditions[?(@.type=="Valid")].status'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema: &schema
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              required: [advertisements]
              properties:
                advertisements: {type: array, items: *any}
    - {name: v2alpha1, served: true, storage: false, subresources: {status: {}}, schema: *schema}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumbgpnodeconfigs.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumBGPNodeConfig, plural: ciliumbgpnodeconfigs, shortNames: [cbgpnode], categories: [cilium, ciliumbgp]}
  versions:
    - name: v2
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Session, type: string, jsonPath: '.status.bgpInstances[*].peers[*].peeringState'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema: &schema
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              required: [bgpInstances]
              properties:
                bgpInstances: {type: array, minItems: 1, maxItems: 16, items: *any}
    - {name: v2alpha1, served: true, storage: false, subresources: {status: {}}, schema: *schema}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumbgpnodeconfigoverrides.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumBGPNodeConfigOverride, plural: ciliumbgpnodeconfigoverrides, shortNames: [cbgpnodeoverride], categories: [cilium, ciliumbgp]}
  versions:
    - name: v2
      served: true
      storage: true
      additionalPrinterColumns:
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema: &schema
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              required: [bgpInstances]
              properties:
                bgpInstances: {type: array, minItems: 1, maxItems: 16, items: *any}
    - {name: v2alpha1, served: true, storage: false, schema: *schema}
