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
        - {method: GET, path: "/public(/.*)?"}
        - {method: PUT, path: /path2, headers: ["X-My-Header: true"]}
---
apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: more}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - toPorts: [{ports: [{port: "8080", protocol: TCP}]}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: http-and-port}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: GET, path: /private}, verdict: allowed}
  - {from: prod/frontend, to: default/backend, port: 8080, http: {method: GET, path: /}, verdict: allowed}
