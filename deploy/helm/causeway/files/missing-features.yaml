# Values of Cilium's chart that ask for something that Causeway lacks.
#
#   loses     the consequence, for Helm's notes
#   usual     the values that ask for nothing, besides empty ones; default: false
#   option    Cilium's key in the ConfigMap, by which agents raise an alarm; a template
#   protects  the rendering fails, unless the value's name is in `waive`
#   since     the defaults with which it does; older installations get the notes

extraConfig.enable-ztunnel: {loses: "there is no ztunnel, so traffic between nodes is NOT encrypted", protects: true}
extraConfig.bpf-lb-source-range-all-types: &ranges
  loses: source ranges of a Service do NOT guard its node ports and cluster IPs
  protects: true
bpf.lbSourceRangeAllTypes: {<<: *ranges, option: bpf-lb-source-range-all-types}
extraConfig.enable-k8s-cluster-network-policy: &cluster {loses: ClusterNetworkPolicies are NOT enforced, protects: true}
k8sClusterNetworkPolicy.enabled: {<<: *cluster, option: enable-k8s-cluster-network-policy}
extraConfig.enable-non-default-deny-policies: &deny
  loses: a policy can still turn off default deny
  usual: [true]
  protects: true
enableNonDefaultDenyPolicies: {<<: *deny, option: enable-non-default-deny-policies}
extraConfig.static-cnp-path: {loses: the policies in this directory are NOT enforced, protects: true}
extraConfig.enable-xdp-prefilter: {loses: NO filter runs before the node's stack, protects: true}
operator.prometheus.tls.enabled: {loses: the operator serves its metrics WITHOUT TLS, protects: true}

hubble.dropEventEmitter.enabled:
  loses: "drops do not become Events of Kubernetes; `causeway hubble observe` shows them"
  option: hubble-drop-events
hubble.ui.standalone.enabled: {loses: "the page asks the agents of this release, not another relay"}
bgp.enabled: {loses: "the ConfigMap of MetalLB is not read, so routers learn nothing; set bgpControlPlane.enabled, see docs/bgp.md"}
loadBalancer.dsrDispatch: {loses: "DSR uses an IP option, which some networks drop", usual: [opt, geneve]}
l2podAnnouncements.enabled: {loses: addresses of pods are not announced to the local network, option: enable-l2-pod-announcements}
nat46x64Gateway.enabled: {loses: nothing translates between IPv4 and IPv6, option: enable-nat46x64-gateway}
vtep.enabled: {loses: no tunnel leads to other endpoints than nodes, option: enable-vtep}
policyCIDRMatchMode: {loses: rules with CIDRs match neither nodes nor pods, option: policy-cidr-match-mode}
egressMasqueradeInterfaces: {loses: "pods are masqueraded on all of `devices`"}
enableLBIPAM: {loses: "address pools serve Services all the same; set defaultLBServiceIPAM=none", usual: [true]}
operator.enabled: {loses: the operator is installed all the same, usual: [true]}
agent: {loses: the agents are installed all the same, usual: [true]}
rbac.create: {loses: roles and service accounts are created all the same, usual: [true]}
cni.chainingMode: &chained {loses: "Causeway is the first plugin, and connects the pods itself", usual: [none, portmap], protects: true, since: 0.4.0}
cni.chainingTarget: {<<: *chained, usual: [false]}
extraConfig.cni-chaining-mode: *chained
extraConfig.cni-chaining-target: {<<: *chained, usual: [false]}
eni.enabled: &cloud {loses: "pods get addresses of Causeway's pool, which the cloud neither routes nor guards", protects: true, since: 0.4.0}
azure.enabled: *cloud
gke.enabled: *cloud
alibabacloud.enabled: *cloud
extraConfig.ipam: {<<: *cloud, usual: [cluster-pool, kubernetes, multi-pool, static]}
nodeIPAM.enabled: {loses: Services do not get the addresses of their nodes}
clustermesh.apiserver.kvstoremesh.kvstoreMode: {loses: other clusters are mirrored into this cluster's store, usual: [internal, external]}
tls.caBundle.key: {loses: the key ca.crt of the bundle is read, usual: [ca.crt]}
tls.caBundle.useSecret: {loses: "the bundle is read from a ConfigMap, not from a Secret"}
