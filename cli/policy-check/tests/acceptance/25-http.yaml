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
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: http}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: GET, path: /public/x}, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: GET, path: /publicX}, verdict: denied}
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: GET, path: "/public?q=1"}, verdict: denied}
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: POST, path: /public}, verdict: denied}
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: PUT, path: /path2}, verdict: denied}
  - {from: default/frontend, to: default/backend, port: 8080, http: {method: PUT, path: /path2, headers: {X-My-Header: "true"}}, verdict: allowed}
  - {from: prod/frontend, to: default/backend, port: 8080, verdict: denied}
