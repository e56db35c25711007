apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: split}
spec:
  parentRefs: [{group: "", kind: Service, name: web, port: 80}, {group: "", kind: Service, name: books, namespace: shop}, {name: of-another-controller}]
  rules:
    - backendRefs: [{name: web, port: 80, weight: 9}, {name: next, port: 80}]
      sessionPersistence: {type: Cookie}
    - matches: [{path: {type: RegularExpression, value: "(?=x)"}}]
    - matches: [{path: {value: /admin}}]
      filters: [{type: ExtensionRef, extensionRef: {group: example.com, kind: Login, name: admins}}]
      backendRefs: [{name: web, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: useless}
spec: {parentRefs: [{group: "", kind: Service, name: next}], rules: [{matches: [{method: {service: a/b}}]}]}
