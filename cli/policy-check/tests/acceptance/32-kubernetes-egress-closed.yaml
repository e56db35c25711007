apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {namespace: default, name: policy}
spec:
  podSelector: {}
  policyTypes: [Egress]
---
apiVersion: causeway.io/v1alpha1
kind: PolicyTest
metadata: {name: kubernetes-egress-closed}
spec:
  cluster: c1
  flows:
  - {from: default/frontend, to: default/backend, port: 8080, verdict: denied}
  - {from: default/frontend, to: 198.51.100.7, port: 8080, verdict: denied}
  - {from: default/frontend, to: kube-system/dns, port: 53, protocol: UDP, verdict: denied}
  - {from: 198.51.100.7, to: default/frontend, port: 8080, verdict: allowed}
