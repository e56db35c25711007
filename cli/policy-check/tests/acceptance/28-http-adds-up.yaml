apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{matchLabels: {app: frontend}}]
    toPorts:
    - ports: [{port: "8080", protocol: TCP}]
      rules:
        http:
        - {method: GET, path: /a}
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: more}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{matchLabels: {app: frontend}}]
    toPorts:
    - ports: [{port: "8080", protocol: TCP}]
      rules:
        http:
        - {method: GET, path: /b}
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: http-adds-up}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: GET, path: /a}, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: GET, path: /b}, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: GET, path: /c}, verdict: denied}
