# Values of Cilium's chart that Causeway has no choice for: how it behaves, and what follows if a user asks for something else.
encryption.enabled: {is: false, otherwise: "traffic between nodes is NOT encrypted"}
bpf.masquerade: {is: true, otherwise: "eBPF programs masquerade, not iptables"}
ipv4.enabled: {is: true, otherwise: "pods have IPv4 addresses"}
tunnelProtocol: {is: vxlan, otherwise: "traffic between nodes goes through VXLAN"}
hubble.enabled: {is: false, otherwise: "there is no Hubble: `causeway monitor` shows packets"}
l7Proxy: {is: false, otherwise: "there is no proxy for HTTP: ports with HTTP rules are closed. The DNS proxy always runs"}
rollOutCiliumPods: {is: true, otherwise: "agents restart when their configuration changes"}
operator.rollOutPods: {is: true, otherwise: "operators restart when their configuration changes"}
clustermesh.apiserver.kvstoremesh.kvstoreMode: {is: external, otherwise: "other clusters are mirrored into this cluster's store"}
tls.caBundle.key: {is: ca.crt, otherwise: "the key ca.crt of the bundle is read"}
