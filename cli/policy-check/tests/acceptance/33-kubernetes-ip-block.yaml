apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  podSelector: {matchLabels: {app: backend}}
  ingress:
  - from: [{ipBlock: {cidr: 0.0.0.0/0}}]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: kubernetes-ip-block}
spec:
  cluster: c1
  flows:
  - {from: 198.51.100.7, to: default/backend, port: 8080, verdict: allowed}
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
  - {from: remote-node, to: default/backend, port: 8080, verdict: denied}
