# Values and sections of Cilium's chart that have no effect, and cost no feature.

# Helm's notes name these in one line: sizes, rates and ways to save work, and details of Kubernetes objects.
tuning: >-
  annotations apiRateLimit bpf.authMapMax bpf.ctAccounting bpf.distributedLRU
  bpf.events bpf.monitorFlags bpf.neighMax bpf.nodeMapMax bpf.policyStatsMapMax bpf.preallocateMaps
  bpf.tproxy bpfClockProbe ciliumEndpointSlice clustermesh.apiserver.etcdQPS clustermesh.apiserver.kvstoremesh.etcdQPS
  clustermesh.apiserver.updateStrategy conntrackGCInterval conntrackGCMaxInterval debug.verbose
  endpointRoutes envoy.affinity envoy.nodeSelector envoy.priorityClassName
  envoy.tolerations hubble.relay.pprof hubble.skipUnknownCGroupIDs
  installNoConntrackIptablesRules k8sClientExponentialBackoff k8sClientRateLimit livenessProbe minReadySeconds nat nodeinit
  operator.pprof operator.prometheus.metricsService operator.topologySpreadConstraints
  operator.unmanagedPodWatcher operator.updateStrategy pmtuDiscovery pprof prometheus.metricsService
  prometheus.serviceMonitor.metricRelabelings prometheus.serviceMonitor.relabelings readinessProbe resourceQuotas serviceAccounts
  startupProbe terminationGracePeriodSeconds

# The notes leave these out: Causeway does the same anyway, has no such part, or they are details of a missing feature.
# There are none of the exemplars that need OpenMetrics. Envoy always has a DaemonSet, and refuses a URL with a user in it.
idle: >-
  authentication.enabled authentication.gcInterval authentication.queueSize authentication.rotatedIdentitiesQueueSize
  authentication.mutual.spire.adminSocketPath authentication.mutual.spire.agentSocketPath authentication.mutual.spire.annotations
  authentication.mutual.spire.connectionTimeout authentication.mutual.spire.install authentication.mutual.spire.serverAddress
  authentication.mutual.spire.trustDomain
  alibabacloud azure bgp bpf.masquerade certgen clustermesh.apiserver.etcd
  clustermesh.apiserver.image clustermesh.apiserver.kvstoremesh.securityContext clustermesh.apiserver.metrics.etcd
  clustermesh.apiserver.metrics.kvstoremesh.enabled clustermesh.apiserver.metrics.serviceMonitor clustermesh.apiserver.podSecurityContext
  clustermesh.apiserver.securityContext clustermesh.apiserver.service.enableSessionAffinity
  clustermesh.apiserver.terminationGracePeriodSeconds clustermesh.mcsapi.corednsAutoConfigure.ttlSecondsAfterFinished
  cni.confFileMountPath cni.hostConfDirMountPath cni.iptablesRemoveAWSRules cni.logFile cni.resources configDriftDetection
  containerRuntime daemon.runPath datapathPlugins.stateDir debug.metricsSamplingInterval dnsProxy.enableDnsCompression
  dnsProxy.preAllocateIdentities dnsProxy.socketLingerTimeout egressGateway.reconciliationTriggerInterval enableCriticalPriorityClass
  enableInternalTrafficPolicy enableK8sEndpointSlice enableTunnelBIGTCP enableXTSocketFallback encryption.ipsec.interface
  encryption.strictMode.allowRemoteNodeIdentities encryption.strictMode.cidr encryption.strictMode.enabled
  encryption.strictMode.egress.allowRemoteNodeIdentities encryption.ztunnel
  endpointLockdownOnMapOverflow eni envoy.enabled envoy.prometheus.serviceMonitor
  envoy.rollOutPods envoy.securityContext envoyConfig.retryInterval externalIPs global healthCheckICMPFailureThreshold hostServices
  hubble.dropEventEmitter hubble.hostUsers hubble.metrics.enableOpenMetrics hubble.peerService.clusterDomain
  hubble.redact.http.userInfo hubble.redact.kafka
  hubble.relay.gops hubble.relay.image hubble.relay.rollOutPods hubble.relay.tls.server.relayName hubble.ui.backend.image
  hubble.ui.frontend.image hubble.ui.rollOutPods hubble.ui.standalone hubble.ui.tls hubble.ui.tmpVolume identityManagementMode
  envoyConfig.secretsNamespace ipam.ciliumNodeUpdateRate k8s.requireIPv4PodCIDR k8s.requireIPv6PodCIDR l2announcements.leaseRenewDeadline
  l2podAnnouncements monitor name nodePort.autoProtectPortRange nodePort.bindProtection
  nodePort.enableHealthCheck nodePort.enabled operator.dashboards operator.endpointGCInterval operator.hostNetwork operator.hostUsers
  operator.identityHeartbeatTimeout operator.image operator.podSecurityContext operator.prometheus.serviceMonitor operator.prometheus.tls
  operator.rollOutPods operator.securityContext podSecurityContext preflight prometheus.controllerGroupMetrics
  prometheus.serviceMonitor.trustCRDsExist proxy rollOutCiliumPods scheduling sctp securityContext.allowPrivilegeEscalation
  securityContext.capabilities.applySysctlOverwrites securityContext.capabilities.cleanCiliumState
  securityContext.capabilities.mountCgroup socketLB.terminatePodConnections socketLB.tracing
  standaloneDnsProxy synchronizeK8sNodes sysctlfix tls.ca.certValidityDuration
  tls.secretsNamespace tunnelSourcePortRange upgradeCompatibility vtep
