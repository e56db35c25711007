# Every value that has an effect. The names are those of Cilium's chart, except for `defaultsOf`, `store`, `waive`,
# `prometheus.rules`, `envoy.secrets`, `hubble.allowClusters`, `jobResources` and `encryption.wireguard.resources`. Other values are
# accepted, and the notes that `helm install` prints say what is lost.

# The release whose defaults apply: 0.2.0, 0.3.0 or 0.4.0. Set it to the newest for a new installation. Without it an upgrade
# keeps what the cluster has; where Helm cannot see that, as under `helm template`, it is 0.3.0. files/defaults-of.yaml has what
# differs, and the comments here name the defaults of the newest.
defaultsOf: ""

# A value that promises protection which Causeway cannot give fails the rendering, unless it is named here: [bpf.lbSourceRangeAllTypes].
waive: []

# One image has all processes: `cargo xtask image`.
image:
  repository: localhost/causeway
  # Default: the chart's appVersion.
  tag: ""
  # With useDigest: sha256:..., which pins the image.
  digest: ""
  useDigest: false
  # A whole reference, in place of repository and tag.
  override: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
# For a chart that has this one as a dependency. Default: the release's namespace.
namespaceOverride: ""
# Labels of the chart's objects.
commonLabels: {}

cluster:
  # A mesh needs a name, and an id from 1 to 255, that no other cluster of it has.
  name: default
  id: 0

# The Kubernetes API server. Empty: its Service, which needs kube-proxy. auto: the address in the ConfigMap below, else all
# endpoints of that Service.
k8sServiceHost: ""
k8sServicePort: ""
k8sServiceLookupNamespace: kube-public
k8sServiceLookupConfigMapName: cluster-info
# A key of a ConfigMap, in place of k8sServiceHost.
k8sServiceHostRef:
  name: ""
  key: ""
k8s:
  # Several API servers, as a list or separated by blanks. If one does not answer, the next is asked.
  apiServerURLs: ""

# An etcd of yours, in place of `store`.
etcd:
  enabled: false
  endpoints: []
  # Use the Secret cilium-etcd-secrets, with the keys etcd-client-ca.crt, etcd-client.crt and etcd-client.key.
  ssl: false

# Causeway's own etcd server, on one node, with mutual TLS and users.
store:
  # The most members that it has: 1, 3 or 5. With fewer nodes for them, it has the next lower of these numbers. Default: 3.
  members: ~
  # The nodes that may have a member. Of these it takes the control plane, if that is among them.
  nodeSelector: {kubernetes.io/os: linux}
  # Workers get members, and with them the store's keys, when the control plane has too few nodes.
  useWorkers: false
  # Autoscalers may remove the nodes of members, one at a time. Nodes with taints of their own then get no member.
  evictable: false
  backups:
    # Where a CronJob saves snapshots: a volume without its name, such as {persistentVolumeClaim: {claimName: backups}}.
    volume: {}
    schedule: "0 * * * *"
    keep: 24
    # Needed if the nodes of all members have taints of their own.
    tolerations: []
  # Keep one member on this node instead, and optionally at this address in place of the Node's InternalIP.
  nodeName: ""
  address: ""
  port: 12379
  # Where members reach each other. It can change only while the store has one member.
  peerPort: 12380
  # Health and metrics, on the node's loopback address unless prometheus.enabled is set.
  metricsPort: 12381
  # With cni.uninstall: delete the store's data, too.
  uninstall: false
  tls:
    # Who issues its certificates: helm, cronJob (pods in the cluster) or certmanager. Default: cronJob.
    method: ~
  extraArgs: []
  resources: {}
  users:
    # Each node has its own user and certificate, and only the nodes of members get root's key. Default: true.
    perNode: ~
    # The nodes whose access has ended, by name.
    revokedNodes: []
    # For the container that keeps the users. Default: the requests of initResources.
    resources: {}

# kvstore, doublewrite-readkvstore, doublewrite-readcrd or crd: whether identities are CiliumIdentity objects, too.
identityAllocationMode: kvstore
disableEndpointCRD: false
annotateK8sNode: false
agentNotReadyTaintKey: node.cilium.io/agent-not-ready
admissionPolicies:
  # ValidatingAdmissionPolicies narrow what Causeway's pods may do to Nodes, CiliumNodes and other pods. On with the defaults of 0.4.0.
  enabled: ~

ipv4:
  enabled: true
ipv6:
  enabled: false
ipam:
  # cluster-pool, multi-pool, or kubernetes (spec.podCIDRs of the Nodes).
  mode: cluster-pool
  multiPoolPreAllocation: ""
  operator:
    # Default: 10.<cluster.id>.0.0/16 and fd00:<cluster.id>::/104, which differ between the clusters of a mesh. An install takes
    # another range if Services or nodes are in that one, and an upgrade keeps the ranges that the cluster has.
    clusterPoolIPv4PodCIDRList: []
    clusterPoolIPv4MaskSize: 24
    clusterPoolIPv6PodCIDRList: []
    clusterPoolIPv6MaskSize: 120
    # For multi-pool: CiliumPodIPPools to create if they are missing, as NAME: {ipv4: {cidrs, maskSize}, ipv6: {cidrs, maskSize}}.
    autoCreateCiliumPodIPPools: {}

cni:
  # Install the plugin and its configuration on each node.
  install: true
  # Clean the nodes at `helm uninstall`. Their pods lose the network then. Default: false.
  uninstall: ~
  # Set other network configurations aside, and remove plugins that others add to ours. Multus and Istio need false.
  # Without a value: true for an install, and an upgrade keeps what the cluster has.
  exclusive: ~
  # With this default the plugin also goes to /usr/lib/cni, on nodes that have that directory.
  binPath: /opt/cni/bin
  confPath: /etc/cni/net.d
  # portmap: that plugin serves hostPort in place of Causeway; the nodes need it and iptables.
  chainingMode: none
  # A ConfigMap with a network configuration of yours.
  configMap: ""
  configMapKey: cni-config
  # Write no configuration, unless configMap has one.
  customConf: false

# Serve node ports and load balancers, and Services to the nodes' own processes. Without kube-proxy, set k8sServiceHost too.
kubeProxyReplacement: false
# With it: where to answer the health checks that load balancers send to kube-proxy, such as 0.0.0.0:10256.
kubeProxyReplacementHealthzBindAddr: ""
hostPort:
  # Default: true.
  enabled: ~
nodePort:
  # Ranges of the addresses at which node ports and host ports are served. Empty: all of a node's.
  addresses: []
cgroup:
  # Where nodes have their cgroups mounted. Cilium's /run/cilium/cgroupv2 means this default.
  hostRoot: /sys/fs/cgroup
  # Mount cgroup v2 at a hostRoot outside of /sys/fs/cgroup, if that is an empty directory.
  autoMount:
    enabled: true
# reject or drop.
serviceNoBackendResponse: reject
# none, or icmp: a pod whose own policy denies a connection is refused at once.
policyDenyResponse: none
# lbipam, or none: address pools then serve only Services that name a loadBalancerClass of Cilium's.
defaultLBServiceIPAM: lbipam
daemon:
  # Without it, a pod can pose as others.
  enableSourceIPVerification: true
# Needs kubeProxyReplacement.
l2announcements:
  enabled: false
  leaseDuration: 15s
  leaseRetryPeriod: 2s
bgpControlPlane:
  enabled: false
  # Where the Secrets with the passwords of sessions are. Agents and operator may read all Secrets there.
  secretsNamespace:
    create: false
    name: kube-system
  statusReport:
    enabled: true
  routerIDAllocation:
    # default, or ip-pool.
    mode: default
    ipPool: ""
  # Addresses of load balancers get the origin INCOMPLETE, as with MetalLB.
  legacyOriginAttribute:
    enabled: false
# false: BGP withdraws a Service that has no ready backend.
enableNoServiceEndpointsRoutable: true
localRedirectPolicies:
  enabled: false
  # Only addresses in these ranges may be redirected. Empty: any.
  addressMatcherCIDRs: []
# The earlier name of localRedirectPolicies.enabled.
localRedirectPolicy: false

# tunnel or native.
routingMode: tunnel
autoDirectNodeRoutes: false
directRoutingSkipUnreachable: false
# ipv4, ipv6, or auto: IPv4 unless the node has only IPv6 addresses. Default: auto.
underlayProtocol: ~
# 0: that of the node's device.
MTU: 0
egressGateway:
  enabled: false
hostFirewall:
  enabled: false
# For rules with `authentication.mode: required`. Agents use their certificates for Hubble; no SPIRE is installed or asked.
authentication:
  mutual:
    port: 4250
    connectTimeout: 5s
    spire:
      enabled: false

# Limits of bandwidth that a pod cannot remove. The nodes' devices get the queueing discipline fq.
bandwidthManager:
  enabled: false
  bbr: false
  bbrHostNamespaceOnly: false

# Between nodes and clusters: docs/encryption.md.
encryption:
  enabled: false
  # wireguard, or ipsec, which needs the Secret below.
  type: ipsec
  # With WireGuard: also what nodes themselves send each other.
  nodeEncryption: false
  # Other clusters that may be reached in the clear as long as they do not encrypt. Cilium's chart does not have this.
  clearClusters: []
  # Nodes of this cluster that do not encrypt are cut off.
  strictMode:
    egress:
      enabled: false
      # Where pods are. Empty: the cluster's pool.
      cidr: ""
    ingress:
      enabled: false
  wireguard:
    persistentKeepalive: 0s
    # For kernels without WireGuard: run wireguard-go in pods of its own, so that a restart of the agent interrupts nothing.
    userspaceFallback: false
    # Of each of the two containers of such a pod. Default: the requests of initResources.
    resources: {}
  ipsec:
    secretName: cilium-ipsec-keys
    keyFile: keys
    mountPath: /etc/ipsec
    keyWatcher: true
    keyRotationDuration: 5m

# Pods reach the outside with an address of their node, except in these two ranges and in those of ipMasqAgent.
enableIPv4Masquerade: true
enableIPv6Masquerade: true
ipv4NativeRoutingCIDR: ""
ipv6NativeRoutingCIDR: ""
ipMasqAgent:
  enabled: false
  # nonMasqueradeCIDRs and masqLinkLocal. Empty: the key `config` of your ConfigMap ip-masq-agent, else all private ranges.
  config: {}

# default, always or never.
policyEnforcementMode: default
policyAuditMode: false
# closed: parts of a policy that cannot be enforced, such as HTTP rules, allow nothing. open: the whole policy is refused.
policyOnUnsupported: closed
k8sNetworkPolicy:
  enabled: true
# The proxy that enforces DNS rules and learns the addresses for toFQDNs.
dnsProxy:
  # refused or nameError.
  dnsRejectResponseCode: refused
  endpointMaxIpPerHostname: 1000
  idleConnectionGracePeriod: 0s
  maxDeferredConnectionDeletes: 10000
  minTtl: 0
  # 0: a free one.
  proxyPort: 0
  proxyResponseMaxDelay: 100ms
labels: ""
# Names or patterns such as eth+ and !eth1. Empty: all that face a network.
devices: ""
# false leaves all bits of packet marks to others, such as Tailscale.
enableIdentityMark: true
# vxlan or geneve.
tunnelProtocol: vxlan
# 0: 8472 for VXLAN, 6081 for Geneve.
tunnelPort: 0
healthChecking: true
endpointHealthChecking:
  enabled: true
healthPort: 9879
loadBalancer:
  serviceTopology: false
  # For clients outside: random or maglev; snat, dsr or hybrid; XDP disabled, native or best-effort.
  algorithm: random
  mode: snat
  # How DSR names the frontend: opt (an IP option), or geneve.
  dsrDispatch: opt
  acceleration: disabled
  # With the backend envoy, Services with the annotation service.cilium.io/lb-l7=enabled, or one of the ports, are balanced by request.
  l7:
    backend: disabled
    ports: []
    algorithm: round_robin
maglev:
  tableSize: 16381
  hashSeed: ""
bpf:
  root: /sys/fs/bpf
  # Mount the BPF file system there, by a privileged init container. false: every node has it mounted.
  autoMount:
    enabled: true
  enableTCX: true
  # veth, or netkit where the kernel has it.
  datapathMode: veth
  # With kubeProxyReplacement: clients outside the cluster reach cluster IPs.
  lbExternalClusterIP: false
  # Annotations of a Service override loadBalancer.algorithm and loadBalancer.mode.
  lbAlgorithmAnnotation: false
  lbModeAnnotation: false
  policyMapMax: 16384
  # Entries for Services: one for each address, each of its ports, and each backend of a port.
  lbMapMax: 65536
  # Entries for TCP connections, for other flows, and for translations. 0: by this share of the node's memory.
  ctTcpMax: 0
  ctAnyMax: 0
  natMax: 0
  mapDynamicSizeRatio: 0.0025
  monitorAggregation: medium
  monitorInterval: 5s
  # From here to BIG TCP: docs/fast-paths.md. Cached decisions on flows, for each CPU; 0: none.
  flowCacheMax: 4096
  # The programs write the tunnel's headers. The nodes' netfilter then misses most of its packets.
  encapsulation: false
  # false, with kubeProxyReplacement: pods reach the outside past the node's stack and netfilter.
  hostLegacyRouting: true
# netfilter does not track the tunnel's packets. Firewalls on the nodes must accept its port in any state.
tunnelNotrack: false
# The TCP sockets of pods get their backends when they connect. Sidecar proxies need hostNamespaceOnly.
socketLB:
  enabled: false
  hostNamespaceOnly: false
enableIPv4BIGTCP: false
enableIPv6BIGTCP: false
debug:
  enabled: false
# Further options of agents and operators, by their names in docs/configuration.md.
extraConfig: {}

# The agents' pods.
nodeSelector: {kubernetes.io/os: linux}
tolerations: [{operator: Exists}]
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}
resources: {}
initResources: {}
securityContext:
  privileged: false
  capabilities:
    # Default: NET_ADMIN, NET_RAW, SYS_ADMIN, IPC_LOCK and DAC_OVERRIDE. Linux 5.10 also needs SYS_RESOURCE: Helm adds it if it
    # sees such a node.
    ciliumAgent: []
  seLinuxOptions:
    type: spc_t
    level: s0
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
updateStrategy: {}

prometheus:
  enabled: false
  port: 9962
  # For the Prometheus Operator: a PodMonitor for all processes, and a PrometheusRule with files/alerts.yaml.
  serviceMonitor:
    enabled: false
    labels: {}
    interval: 10s
  rules:
    enabled: false
    labels: {}
# A ConfigMap for Grafana's sidecar, with files/dashboards/.
dashboards:
  enabled: false
  namespace: ""
  label: grafana_dashboard
  labelValue: "1"
  annotations: {}

# An Envoy on each node, for rules for HTTP and TLS: docs/http.md. Without it their ports allow nothing. Default: true.
l7Proxy: ~
envoy:
  # The image of Envoy's makers.
  image:
    repository: envoyproxy/envoy
    tag: distroless-v1.40.2
    # With useDigest: sha256:..., which pins the image.
    digest: ""
    useDigest: false
    override: ""
    pullPolicy: IfNotPresent
  # The Secrets that policies may name, which every agent may then read: NAMESPACE/NAME, or NAMESPACE for all of it.
  secrets: []
  prometheus:
    enabled: true
    # If another pod of the chart has 9964, as kvstoremesh does for its metrics, Envoy takes 9968.
    port: "9964"
  extraArgs: []
  resources: {}
  podLabels: {}
  podAnnotations: {}
  updateStrategy: {}
# CiliumEnvoyConfigs. ingressController, gatewayAPI and loadBalancer.l7 imply it.
envoyConfig:
  enabled: false
# Ingresses of the class cilium. Clients outside need kubeProxyReplacement, or hostNetwork.
ingressController:
  enabled: false
  # Whether Ingresses without a class are served, too.
  default: false
  # dedicated or shared.
  loadbalancerMode: dedicated
  enforceHttps: true
  enableProxyProtocol: false
  ingressLBAnnotationPrefixes: [lbipam.cilium.io, nodeipam.cilium.io, service.beta.kubernetes.io, service.kubernetes.io, cloud.google.com]
  defaultSecretNamespace: ""
  defaultSecretName: ""
  # With sync, the operator may read all Secrets, and copies those that Envoy needs to this namespace. Otherwise list them in envoy.secrets.
  secretsNamespace:
    create: true
    name: causeway-secrets
    sync: true
  # That of the shared Ingresses.
  service:
    name: cilium-ingress
    type: LoadBalancer
    labels: {}
    annotations: {}
    insecureNodePort: 0
    secureNodePort: 0
    loadBalancerClass: ""
    loadBalancerIP: ""
    allocateLoadBalancerNodePorts: true
    externalTrafficPolicy: Cluster
  hostNetwork:
    enabled: false
    sharedListenerPort: 8080
    nodes:
      matchLabels: {}
# Gateway API: docs/gateway-api.md. Its CustomResourceDefinitions are not in this chart. Clients outside need kubeProxyReplacement, or hostNetwork.
gatewayAPI:
  enabled: false
  gatewayClass:
    # true, false, or auto: if the cluster has that kind.
    create: auto
  enableProxyProtocol: false
  enableAppProtocol: false
  enableAlpn: false
  useRemoteAddress: true
  xffNumTrustedHops: 0
  externalTrafficPolicy: Cluster
  # For the Services of all Gateways. Cilium's chart has no such value.
  serviceLabels: {}
  # As for ingressController.
  secretsNamespace:
    create: true
    name: causeway-secrets
    sync: true
  hostNetwork:
    enabled: false
    nodes:
      matchLabels: {}

hubble:
  # Agents record flows: docs/hubble.md. Default: true.
  enabled: ~
  # Meshed clusters whose relays may read this cluster's flows; "*" for all. Cilium's chart has no such value.
  allowClusters: []
  listenAddress: ":4244"
  # Default: /var/run/causeway/hubble.sock. The node has it there, or below /var/run/cilium.
  socketPath: ""
  preferIpv6: false
  # Flows that a node keeps in memory, and flows that wait for exporters or metrics. Default: 4095 and 65536.
  eventBufferCapacity: ~
  eventQueueSize: ~
  lostEventSendInterval: ~
  networkPolicyCorrelation:
    enabled: true
  # Hide the values of headers in flows, except as these lists say; and the queries of URLs.
  redact:
    enabled: false
    http:
      urlQuery: false
      headers:
        allow: []
        deny: []
  # Of the Services hubble-peer and hubble-metrics, and of the ServiceMonitor.
  annotations: {}
  # The Service hubble-peer, for relays of yours. The chart's relay asks the agent of its node, and needs no DNS.
  peerService:
    # Default: 443, or 80 without TLS; and the port of listenAddress.
    servicePort: ~
    targetPort: ~
  tls:
    # Mutual TLS between relays and agents.
    enabled: true
    auto:
      # false: give each certificate as existingSecret, or as cert and key (PEM in base64) with tls.ca.cert.
      enabled: true
      # helm (valid for ten years), cronJob or certmanager. Default: as before, else as the mesh's, else as the store's.
      method: ""
      # Days, for cronJob and certmanager.
      certValidityDuration: 365
      schedule: "0 3 * * *"
      # For certmanager. The default issuer is the mesh's.
      certManagerIssuerRef: {}
      subject: {}
      privateKey: {}
    server:
      existingSecret: ""
      cert: ""
      key: ""
      extraDnsNames: []
      extraIpAddresses: []
  metrics:
    # Such as [dns, "drop:sourceContext=namespace", flow].
    enabled: ~
    # If clustermesh.apiserver.metrics has this port too, Hubble takes the next but one.
    port: 9965
    # The metrics in a ConfigMap instead. Changes restart nothing.
    dynamic:
      enabled: false
      config:
        configMapName: cilium-dynamic-metrics-config
        createConfigMap: true
        content: []
    tls:
      enabled: false
      server:
        existingSecret: ""
        cert: ""
        key: ""
        extraDnsNames: []
        extraIpAddresses: []
        # Readers need a certificate of the authority in this ConfigMap or Secret.
        mtls:
          enabled: false
          useSecret: false
          name: ""
          key: ca.crt
    serviceAnnotations: {}
    serviceMonitor:
      enabled: false
      labels: {}
      annotations: {}
      interval: 10s
      scrapeTimeout: ~
      relabelings: []
      metricRelabelings: []
      jobLabel: ""
      tlsConfig: {}
    dashboards:
      enabled: false
      namespace: ""
      label: grafana_dashboard
      labelValue: "1"
      annotations: {}
  # Flows as JSON lines. Files below /var/run/cilium and /var/run/causeway are the node's; others need extraVolumes.
  export:
    static:
      enabled: false
      # Or stdout.
      filePath: /var/run/cilium/hubble/events.log
      fieldMask: []
      fieldAggregate: []
      aggregationInterval: 0s
      allowList: []
      denyList: []
      fileMaxSizeMb: 10
      fileMaxBackups: 5
      fileCompress: false
    # Exporters in a ConfigMap. Changes restart nothing.
    dynamic:
      enabled: false
      config:
        configMapName: cilium-flowlog-config
        createConfigMap: true
        # Default: one that writes all flows to static.filePath.
        content: []
    # Older names, which hold for all exporters.
    fileMaxSizeMb: ~
    fileMaxBackups: ~
    fileCompress: ~
    aggregationInterval: ~
  # Serves the flows of all nodes, and of the clusters that allow it.
  relay:
    enabled: false
    listenHost: ""
    listenPort: 4245
    # Default: 80, or 443 with TLS.
    servicePort: ~
    service:
      type: ClusterIP
      nodePort: 31234
    retryTimeout: ~
    sortBufferLenMax: ~
    sortBufferDrainTimeout: ~
    logOptions:
      format: ~
      level: ~
    tls:
      client:
        existingSecret: ""
        cert: ""
        key: ""
      # Without it, every pod that reaches the Service reads all flows.
      server:
        enabled: false
        mtls: false
        existingSecret: ""
        cert: ""
        key: ""
        extraDnsNames: []
        extraIpAddresses: []
    prometheus:
      enabled: false
      port: 9966
      serviceMonitor:
        enabled: false
        labels: {}
        annotations: {}
        interval: 10s
        scrapeTimeout: ~
        relabelings: []
        metricRelabelings: []
    replicas: 1
    nodeSelector: {kubernetes.io/os: linux}
    tolerations: []
    affinity: {}
    topologySpreadConstraints: []
    priorityClassName: ""
    annotations: {}
    podLabels: {}
    podAnnotations: {}
    updateStrategy: {}
    podDisruptionBudget:
      enabled: false
      minAvailable: ~
      # Without either: 1.
      maxUnavailable: ~
      unhealthyPodEvictionPolicy: ~
    terminationGracePeriodSeconds: 1
    # Added to defaults that run it without root and without capabilities.
    podSecurityContext: {}
    securityContext: {}
    resources: {}
    extraEnv: []
    extraVolumes: []
    extraVolumeMounts: []
  # The web page. Its pods are relays of their own, with one container. It has no login.
  ui:
    enabled: false
    baseUrl: /
    service:
      type: ClusterIP
      nodePort: 31235
      annotations: {}
      labels: {}
    ingress:
      enabled: false
      className: ""
      hosts: []
      tls: []
      annotations: {}
      labels: {}
    replicas: 1
    nodeSelector: {kubernetes.io/os: linux}
    tolerations: []
    affinity: {}
    topologySpreadConstraints: []
    priorityClassName: ""
    annotations: {}
    podLabels: {}
    podAnnotations: {}
    updateStrategy: {}
    podDisruptionBudget:
      enabled: false
      minAvailable: ~
      # Without either: 1.
      maxUnavailable: ~
      unhealthyPodEvictionPolicy: ~
    labels: {}
    # Of the pod.
    securityContext: {}
    # The container gets the lists of both. It has the frontend's resources and securityContext only if the backend has none.
    backend:
      securityContext: {}
      resources: {}
      extraEnv: []
      extraVolumes: []
      extraVolumeMounts: []
    frontend:
      securityContext: {}
      resources: {}
      extraEnv: []
      extraVolumes: []
      extraVolumeMounts: []
      server:
        ipv6:
          enabled: true

operator:
  # Each needs a node of its own.
  replicas: 2
  podDisruptionBudget:
    enabled: false
    minAvailable: ~
    # Without either: 1.
    maxUnavailable: ~
    unhealthyPodEvictionPolicy: ~
  identityGCInterval: 15m
  nodeGCInterval: 5m
  removeNodeTaints: true
  setNodeNetworkStatus: true
  # `helm template` prints CRDs only with --include-crds, so it has a Job that creates the missing ones. true: no such Job.
  skipCRDCreation: false
  prometheus:
    enabled: false
    port: 9963
    # The same as prometheus.serviceMonitor.enabled.
    serviceMonitor:
      enabled: false
  # The same as dashboards.enabled.
  dashboards:
    enabled: false
  nodeSelector: {kubernetes.io/os: linux}
  # In addition to the taints of the control plane, and of nodes that have no network yet.
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}
  resources: {}
  extraArgs: []
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

# The pods that issue certificates, with the method cronJob. Default: the requests of initResources.
certgen:
  resources: {}
# Likewise the Jobs, and the pods that clean the nodes.
jobResources: {}

tls:
  # The authority that the clusters of a mesh share: PEM in base64. Default: the Secret cilium-ca, or a new one.
  ca:
    cert: ""
    key: ""
  # Further authorities that are trusted: those of clusters that have their own.
  caBundle:
    enabled: false
    # PEM. If it is empty, the key ca.crt of the ConfigMap `name` is read.
    content: ""
    name: cilium-root-ca.crt

clustermesh:
  # Let other clusters read this one.
  useAPIServer: false
  maxConnectedClusters: 255
  cacheTTL: 0s
  defaultGlobalNamespace: true
  policyDefaultLocalCluster: true
  # Write EndpointSlices with the pods of other clusters, for headless global Services.
  enableEndpointSliceSynchronization: false
  # The Multi-Cluster Services API.
  mcsapi:
    enabled: false
    installCRDs: true
    # Let CoreDNS answer for clustersetDomain.
    corednsAutoConfigure:
      enabled: false
      coredns:
        deploymentName: coredns
        serviceAccountName: coredns
        configMapName: coredns
        namespace: kube-system
        clusterDomain: cluster.local
        clustersetDomain: clusterset.local
  config:
    # Read other clusters.
    enabled: false
    domain: mesh.cilium.io
    # A list, or a map by name: {name, ips or address, port, enabled, tls: {caCert, cert, key}}.
    clusters: []
  apiserver:
    replicas: 1
    podDisruptionBudget:
      enabled: false
      minAvailable: ~
      # Without either: 1.
      maxUnavailable: ~
      unhealthyPodEvictionPolicy: ~
    healthPort: 9880
    service:
      type: NodePort
      # The API server also listens on this port of its own node, so it needs no kube-proxy there.
      nodePort: 32379
      annotations: {}
      labels: {}
      externalTrafficPolicy: Cluster
      internalTrafficPolicy: Cluster
      # For the type LoadBalancer.
      loadBalancerClass: ""
      loadBalancerIP: ""
      loadBalancerSourceRanges: []
      # true: you create the Service.
      externallyCreated: false
    # Mirror other clusters into this cluster's store. Otherwise each agent connects to each cluster.
    kvstoremesh:
      enabled: true
      healthPort: 9881
      extraArgs: []
      resources: {}
    tls:
      # legacy: all clusters are the user remote. cluster: each is remote-NAME. migration: we are remote, and accept both.
      authMode: migration
      auto:
        # false: you create the Secrets clustermesh-apiserver-server-cert and clustermesh-apiserver-remote-cert.
        enabled: true
        # helm (valid for ten years), cronJob (in the cluster) or certmanager. Default: cronJob.
        method: ~
        # Days, for cronJob and certmanager.
        certValidityDuration: 1095
        # When the CronJob looks for certificates to renew.
        schedule: "0 3 * * *"
        certManagerIssuerRef: {}
        server:
          extraDnsNames: []
          extraIpAddresses: []
    metrics:
      enabled: false
      # Cilium has 9962, which the agent uses on the same host network.
      port: 9965
      kvstoremesh:
        port: 9964
    nodeSelector: {kubernetes.io/os: linux}
    tolerations: []
    affinity: {}
    priorityClassName: ""
    podLabels: {}
    podAnnotations: {}
    resources: {}
    extraArgs: []
    extraEnv: []
    extraVolumes: []
    extraVolumeMounts: []
