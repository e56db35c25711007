# The kinds of the Multi-Cluster Services API 0.5. Both versions of a kind have the same fields.
ServiceExport:
  served: true
  subresources: {status: {}}
  additionalPrinterColumns:
    - {name: Valid, type: string, jsonPath: '.status.conditions[?(@.type=="Valid")].status'}
    - {name: Conflict, type: string, jsonPath: '.status.conditions[?(@.type=="Conflict")].status'}
    - &age {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
  schema:
    openAPIV3Schema:
      type: object
      properties:
        spec:
          type: object
          properties:
            exportedAnnotations: &map {type: object, additionalProperties: {type: string}}
            exportedLabels: *map
        status:
          type: object
          properties:
            conditions: &conditions
              type: array
              x-kubernetes-list-type: map
              x-kubernetes-list-map-keys: [type]
              items:
                type: object
                required: [type, status, reason, message, lastTransitionTime]
                properties:
                  type: {type: string, maxLength: 316}
                  status: {type: string, enum: ["True", "False", Unknown]}
                  reason: {type: string, minLength: 1, maxLength: 1024}
                  message: {type: string, maxLength: 32768}
                  lastTransitionTime: {type: string, format: date-time}
                  observedGeneration: {type: integer, format: int64, minimum: 0}
ServiceImport:
  served: true
  subresources: {status: {}}
  additionalPrinterColumns:
    - {name: Type, type: string, jsonPath: .spec.type}
    - {name: IP, type: string, jsonPath: .spec.ips}
    - *age
  schema:
    openAPIV3Schema:
      type: object
      properties:
        spec:
          type: object
          required: [type, ports]
          properties:
            type: {type: string, enum: [ClusterSetIP, Headless]}
            ips: &pair {type: array, maxItems: 2, items: {type: string}}
            ipFamilies: *pair
            ports:
              type: array
              x-kubernetes-list-type: atomic
              items:
                type: object
                required: [port]
                properties:
                  name: {type: string}
                  port: {type: integer, format: int32}
                  protocol: {type: string}
                  appProtocol: {type: string}
            sessionAffinity: {type: string}
            sessionAffinityConfig:
              type: object
              properties:
                clientIP: {type: object, properties: {timeoutSeconds: {type: integer, format: int32}}}
            internalTrafficPolicy: {type: string}
            trafficDistribution: {type: string}
        status:
          type: object
          properties:
            clusters:
              type: array
              x-kubernetes-list-type: map
              x-kubernetes-list-map-keys: [cluster]
              items: {type: object, required: [cluster], properties: {cluster: {type: string}}}
            conditions: *conditions
            endpointSliceObjects: {type: string, enum: [Present, Absent]}
