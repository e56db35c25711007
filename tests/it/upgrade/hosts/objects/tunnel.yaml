# What alpha has in addition where the tunnel is used.
apiVersion: cilium.io/v2
kind: CiliumEgressGatewayPolicy
metadata: {name: out}
spec:
  selectors: [{podSelector: {matchLabels: {app: client}}}]
  destinationCIDRs: [192.168.50.51/32]
  egressGateway: {nodeSelector: {matchLabels: {kubernetes.io/hostname: a2}}}
---
apiVersion: cilium.io/v2
kind: CiliumClusterwideNetworkPolicy
metadata: {name: hosts}
spec:
  nodeSelector: {}
  ingress: [{fromEntities: [all]}]
  ingressDeny: [{fromEntities: [world], toPorts: [{ports: [{port: "8080", protocol: TCP}]}]}]
