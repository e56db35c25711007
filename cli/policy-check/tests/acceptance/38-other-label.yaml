apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  endpointSelector: {matchLabels: {app: backend}}
  ingress:
  - fromEndpoints: [{matchLabels: {app: frontend}}]
    toPorts: [{ports: [{port: "8080", protocol: TCP}]}]
---
apiVersion: v1
kind: Pod
metadata: {namespace: default, name: relabelled, labels: {app: other}}
spec: {nodeName: h1, serviceAccountName: web}
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: other-label}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/relabelled, to: default/backend, port: 8080, verdict: denied}
