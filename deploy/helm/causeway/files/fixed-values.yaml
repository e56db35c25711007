# Values of Cilium's chart that Causeway has no choice for: how it behaves, and what follows if a user asks for something else.
kubeProxyReplacement: {is: false, otherwise: "keep kube-proxy: Causeway serves only ClusterIPs, and only to pods"}
encryption.enabled: {is: false, otherwise: "traffic between nodes is NOT encrypted"}
hostFirewall.enabled: {is: false, otherwise: "policies do NOT protect nodes"}
k8sNetworkPolicy.enabled: {is: false, otherwise: "NetworkPolicy objects are NOT enforced: write CiliumNetworkPolicy objects"}
enableIPv4Masquerade: {is: false, otherwise: "pods reach the outside with their own addresses"}
enableIPv6Masquerade: {is: false, otherwise: "pods reach the outside with their own addresses"}
bpf.masquerade: {is: false, otherwise: "pods reach the outside with their own addresses"}
ipv4.enabled: {is: true, otherwise: "pods have IPv4 addresses"}
routingMode: {is: tunnel, otherwise: "traffic between nodes goes through VXLAN"}
tunnelProtocol: {is: vxlan, otherwise: "traffic between nodes goes through VXLAN"}
hubble.enabled: {is: false, otherwise: "there is no Hubble: `causeway monitor` shows packets"}
l7Proxy: {is: false, otherwise: "policies with HTTP or DNS rules are refused"}
rollOutCiliumPods: {is: true, otherwise: "agents restart when their configuration changes"}
operator.rollOutPods: {is: true, otherwise: "operators restart when their configuration changes"}
clustermesh.apiserver.kvstoremesh.kvstoreMode: {is: external, otherwise: "other clusters are mirrored into this cluster's store"}
