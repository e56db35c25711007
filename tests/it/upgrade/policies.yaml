apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: pods}
spec:
  description: a text
  labels: [{key: a, value: b}]
  enableDefaultDeny: {ingress: true}
  endpointSelector: {matchLabels: {app: a}}
  ingress:
    - fromEndpoints:
        - matchLabels: {app: b}
          matchExpressions: [{key: "k8s:io.kubernetes.pod.namespace", operator: In, values: [b]}]
      authentication: {mode: required}
      toPorts:
        - ports: [{port: "80", protocol: TCP}]
          serverNames: [a.example]
          terminatingTLS: {secret: {name: s, namespace: default}, certificate: c, privateKey: k}
          rules:
            http:
              - method: GET
                path: /a
                host: a.example
                headers: ["A: b"]
                headerMatches:
                  - {name: A, value: b}
                  - {name: B, mismatch: LOG, secret: {name: s, namespace: default}}
    - fromCIDRSet: [{cidr: 10.0.0.0/8, except: [10.1.0.0/16]}]
      icmps: [{fields: [{type: 8, family: IPv4}]}]
    - fromEntities: [world]
  egress:
    - toFQDNs: [{matchPattern: "*.example"}]
      toPorts:
        - ports: [{port: "443", protocol: TCP}]
          originatingTLS: {secret: {name: s}, trustedCA: t}
    - toServices: [{k8sService: {serviceName: a, namespace: b}}]
      toPorts:
        - ports: [{port: "80", protocol: TCP}]
          listener: {name: l, priority: 1, envoyConfig: {kind: CiliumEnvoyConfig, name: c}}
    - toPorts: [{ports: [{port: "53"}], rules: {dns: [{matchName: a.example}]}}]
  egressDeny:
    - toCIDR: [10.0.0.0/8]
      toPorts: [{ports: [{port: "1", endPort: 9}]}]
---
apiVersion: cilium.io/v2
kind: CiliumClusterwideNetworkPolicy
metadata: {name: nodes}
spec:
  nodeSelector: {matchLabels: {role: a}}
  ingress:
    - fromNodes: [{matchLabels: {role: b}}]
      toPorts: [{ports: [{port: ssh, protocol: TCP}]}]
    - fromCIDRSet: [{cidrGroupRef: office}]
  ingressDeny:
    - fromEntities: [world]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: plain}
spec:
  podSelector: {matchLabels: {app: a}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector: {matchExpressions: [{key: app, operator: In, values: [b]}]}
          namespaceSelector: {matchLabels: {team: b}}
      ports: [{port: 80, endPort: 90, protocol: TCP}]
  egress:
    - to: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}]
