# The values whose default depends on `defaultsOf`. The templates read this table, and so does `causeway defaults`.
#   since    the release that has brought `default`; installations of earlier ones get `before`
#   askedBy  values that need `default`, so it applies as soon as one of them is on
#   change   what `default` does, for who moves on
#   undone   what `before` does, for who goes back; none if `causeway prepare-downgrade` tells it by the options of agents

admissionPolicies.enabled:
  since: 0.4.0
  before: false
  default: true
  change: admission policies keep Causeway's pods from changing Nodes and evicting pods beyond their jobs
  undone: the operator and the placer may change any field of any Node, and the placer may evict any pod of its namespace
clustermesh.apiserver.tls.auto.method:
  since: 0.4.0
  before: helm
  default: cronJob
  change: a pod issues and a CronJob renews the mesh's certificates, from the same authority
  undone: Helm issues the mesh's certificates, and no CronJob renews them
store.tls.method:
  since: 0.4.0
  before: helm
  default: cronJob
  change: a pod issues the store's certificates, so each rendering of the chart is the same. `helm upgrade` keeps the authorities
  undone: Helm issues the store's certificates, so each rendering without a cluster has new ones
store.users.perNode:
  since: 0.4.0
  before: false
  default: true
  change: each node gets its own user in the store, and node:causeway goes. Only the nodes of members get the key of root
  undone: all nodes share one user of the store, so revoked ones get in again, and the placer has the key of root

cni.exclusive:
  since: 0.3.0
  before: false
  default: ~
  change: under `helm template`, agents set other network configurations aside, which breaks Multus and Istio's plugin
  undone: agents leave other network configurations in place, so one that sorts before theirs gets the new pods
cni.uninstall:
  since: 0.3.0
  before: true
  default: false
  change: "`helm uninstall` leaves the network of running pods intact"
  undone: "`helm uninstall` takes the network from running pods"
hostPort.enabled:
  since: 0.3.0
  before: false
  default: true
  change: the host ports of pods are served beside kube-proxy, too
hubble.enabled:
  since: 0.3.0
  before: false
  default: true
  askedBy:
    - authentication.mutual.spire.enabled
    - hubble.export.dynamic.enabled
    - hubble.export.static.enabled
    - hubble.metrics.dynamic.enabled
    - hubble.metrics.enabled
    - hubble.relay.enabled
    - hubble.ui.enabled
  change: agents record flows, listen at TCP 4244, and keep up to 100 MB of drops on disk
l7Proxy:
  since: 0.3.0
  before: false
  default: true
  askedBy: [envoyConfig.enabled, gatewayAPI.enabled, ingressController.enabled, loadBalancer.l7.backend]
  change: Envoy runs on every node, with metrics at TCP 9964, and ports with HTTP rules allow what those say
store.members:
  since: 0.3.0
  before: 1
  default: 3
  change: the store grows to three members, which need TCP 12380 between them. 0.2.0 cannot read their data
underlayProtocol:
  since: 0.3.0
  before: ipv4
  default: auto
  change: nodes that have only IPv6 addresses use them for the tunnel
  undone: nodes that have only IPv6 addresses have no tunnel

# These rows are no values. _defaults.tpl and protection.yaml do what they say.
values of clouds:
  since: 0.4.0
  change: the rendering fails for eni, azure, gke, alibabacloud and a cni.chainingMode other than portmap, unless they are in `waive`
listeners:
  since: 0.3.0
  change: the clustermesh API server and the store's metrics also listen on IPv6
  undone: the clustermesh API server and the store's metrics listen only on IPv4
other values:
  since: 0.3.0
  change: the rendering fails for values that contradict each other, or promise a protection that Causeway lacks
autoCreateCiliumPodIPPools:
  since: 0.3.0
  change: with ipam.mode=multi-pool, its pool `default` replaces the cluster's range of pod addresses
  undone: with ipam.mode=multi-pool, its pool `default` has no effect
