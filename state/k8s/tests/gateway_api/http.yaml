apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge}
spec:
  gatewayClassName: cilium
  addresses: [{value: 203.0.113.7}]
  infrastructure: {labels: {announce: bgp}, annotations: {note: text}}
  listeners:
    - {name: all, port: 8080, protocol: HTTP}
    - {name: shops, port: 8080, protocol: HTTP, hostname: "*.shop.example", allowedRoutes: {namespaces: {from: All}}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: precedence}
spec:
  parentRefs: [{name: edge, sectionName: all}]
  hostnames: [www.example]
  rules:
    - matches: [{path: {value: /a}, queryParams: [{name: q, value: "1"}]}, {path: {value: /a}, headers: [{name: X-A, value: "1"}, {name: x-a, value: "2"}]}]
      backendRefs: [{name: web, port: 80}]
    - matches: [{path: {value: /a/}, method: GET}, {path: {type: RegularExpression, value: "/[0-9]+"}}, {path: {type: Exact, value: /a}}]
      backendRefs: [{name: web, port: 81}]
    - matches: [{path: {type: Exact, value: /a}}]
      filters: [{type: RequestRedirect, requestRedirect: {scheme: https, statusCode: 308}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: filters}
spec:
  parentRefs: [{name: edge, sectionName: all}]
  rules:
    - matches: [{path: {value: /v1.0}}]
      timeouts: {request: 10s, backendRequest: 500ms}
      retry: {attempts: 2, codes: [503], backoff: 10ms}
      filters:
        - {type: URLRewrite, urlRewrite: {path: {type: ReplacePrefixMatch, replacePrefixMatch: /}}}
        - {type: RequestHeaderModifier, requestHeaderModifier: {set: [{name: Host, value: inner}, {name: x-a, value: "%ENVIRONMENT(HOME)%"}], remove: [x-b]}}
        - {type: RequestMirror, requestMirror: {backendRef: {name: next, port: 80}, percent: 5}}
        - {type: CORS, cors: {allowOrigins: ["https://*.example"], allowMethods: [GET]}}
      backendRefs:
        - {name: web, port: 80, weight: 6, filters: [{type: ResponseHeaderModifier, responseHeaderModifier: {add: [{name: x-from, value: web}]}}]}
        - {group: multicluster.x-k8s.io, kind: ServiceImport, name: everywhere, port: 80, weight: 3}
        - {name: books, namespace: shop, port: 80}
        - {name: next, port: 80, weight: 0}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: calls, namespace: shop}
spec:
  parentRefs: [{name: edge, namespace: default}]
  hostnames: [api.shop.example, other.example]
  rules:
    - matches: [{}, {method: {method: List}}, {method: {service: shop.Books}}, {method: {service: shop.Books, method: Get}}]
      backendRefs: [{name: books, port: 80}]
