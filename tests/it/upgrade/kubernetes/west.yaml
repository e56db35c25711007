# What west has in addition. Its partner is the host of east's control plane.
apiVersion: cilium.io/v2
kind: CiliumEgressGatewayPolicy
metadata: {name: out}
spec:
  selectors: [{podSelector: {matchLabels: {app: client}}}]
  destinationCIDRs: [PARTNER/32]
  egressGateway: {nodeSelector: {matchLabels: {kubernetes.io/hostname: west-2}}}
