# Addresses of load balancers, their announcement, egress gateways, and local redirects.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumloadbalancerippools.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumLoadBalancerIPPool, plural: ciliumloadbalancerippools, shortNames: [ippools, ippool, lbippool, lbippools], categories: [cilium]}
  versions:
    - name: v2
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns: &columns
        - {name: Disabled, type: boolean, jsonPath: .spec.disabled}
        - {name: Blocks, type: string, jsonPath: .spec.blocks}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema: &schema
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              properties:
                blocks:
                  type: array
                  items: {type: object, properties: {cidr: {type: string, format: cidr}, start: {type: string}, stop: {type: string}}}
                allowFirstLastIPs: {type: string, enum: ["Yes", "No"]}
                disabled: {type: boolean, default: false}
                serviceSelector: {type: object, x-kubernetes-preserve-unknown-fields: true}
    - {name: v2alpha1, served: true, storage: false, subresources: {status: {}}, additionalPrinterColumns: *columns, schema: *schema}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliuml2announcementpolicies.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumL2AnnouncementPolicy, plural: ciliuml2announcementpolicies, shortNames: [l2announcement], categories: [cilium]}
  versions:
    - name: v2alpha1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              properties:
                nodeSelector: &selector {type: object, x-kubernetes-preserve-unknown-fields: true}
                serviceSelector: *selector
                interfaces: {type: array, maxItems: 64, items: {type: string}}
                externalIPs: {type: boolean}
                loadBalancerIPs: {type: boolean}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumegressgatewaypolicies.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Cluster
  names: {kind: CiliumEgressGatewayPolicy, plural: ciliumegressgatewaypolicies, shortNames: [cegp], categories: [cilium]}
  versions:
    - name: v2
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [selectors, destinationCIDRs]
              properties:
                selectors:
                  type: array
                  items:
                    type: object
                    properties:
                      podSelector: &selector {type: object, x-kubernetes-preserve-unknown-fields: true}
                      namespaceSelector: *selector
                      nodeSelector: *selector
                destinationCIDRs: &ranges {type: array, items: {type: string, format: cidr}}
                excludedCIDRs: *ranges
                egressGateway: &gateway
                  type: object
                  required: [nodeSelector]
                  properties: {nodeSelector: *selector, interface: {type: string}, egressIP: {type: string}}
                egressGateways: {type: array, items: *gateway}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ciliumlocalredirectpolicies.cilium.io, labels: {io.cilium.k8s.crd.schema.version: 0.0.0}}
spec:
  group: cilium.io
  scope: Namespaced
  names: {kind: CiliumLocalRedirectPolicy, plural: ciliumlocalredirectpolicies, shortNames: [clrp], categories: [cilium, ciliumpolicy]}
  versions:
    - name: v2
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          required: [spec]
          properties:
            status: &any {type: object, x-kubernetes-preserve-unknown-fields: true}
            spec:
              type: object
              required: [redirectFrontend, redirectBackend]
              properties:
                redirectFrontend: *any
                redirectBackend: *any
                skipRedirectFromBackend: {type: boolean}
                description: {type: string}
