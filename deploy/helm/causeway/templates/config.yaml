{{- include "causeway.complete" . }}
{{- $replaces := not (empty (include "causeway.replacesKubeProxy" .)) }}
{{- $hostPorts := and (ne .Values.cni.chainingMode "portmap") (or $replaces .Values.hostPort.enabled) }}
{{- $exclusive := .Values.cni.exclusive }}
{{- if kindIs "invalid" $exclusive }}
  {{- $running := lookup "v1" "ConfigMap" .Release.Namespace "causeway-config" | dig "data" dict }}
  {{- $exclusive = or (not $running) (eq (get $running "cni-exclusive") "true") }}
{{- end }}
{{- $options := dict
  "defaults-of" .Values.defaultsOf
  "cluster-name" .Values.cluster.name
  "cluster-id" .Values.cluster.id
  "max-connected-clusters" .Values.clustermesh.maxConnectedClusters
  "kvstore-opt" "etcd.config=/etc/causeway/store/client.yaml"
  "enable-k8s" true
  "k8s-api-server-urls" (include "causeway.apiServer" . | fromJson).urls
  "k8s-namespace" .Release.Namespace
  "identity-allocation-mode" .Values.identityAllocationMode
  "identity-gc-interval" .Values.operator.identityGCInterval
  "nodes-gc-interval" .Values.operator.nodeGCInterval
  "disable-endpoint-crd" .Values.disableEndpointCRD
  "annotate-k8s-node" .Values.annotateK8sNode
  "agent-not-ready-taint-key" .Values.agentNotReadyTaintKey
  "remove-cilium-node-taints" .Values.operator.removeNodeTaints
  "set-cilium-is-up-condition" .Values.operator.setNodeNetworkStatus
  "ipam" .Values.ipam.mode
  "ipam-multi-pool-pre-allocation" .Values.ipam.multiPoolPreAllocation
  "enable-policy" .Values.policyEnforcementMode
  "policy-on-unsupported" .Values.policyOnUnsupported
  "enable-k8s-networkpolicy" .Values.k8sNetworkPolicy.enabled
  "enable-l7-proxy" .Values.l7Proxy
  "external-envoy-proxy" true
  "envoy-shared-secrets" (join "," .Values.envoy.secrets | default "none")
  "proxy-prometheus-port" (include "causeway.envoyMetricsPort" .)
  "policy-audit-mode" .Values.policyAuditMode
  "policy-default-local-cluster" .Values.clustermesh.policyDefaultLocalCluster
  "tofqdns-dns-reject-response-code" .Values.dnsProxy.dnsRejectResponseCode
  "tofqdns-endpoint-max-ip-per-hostname" .Values.dnsProxy.endpointMaxIpPerHostname
  "tofqdns-idle-connection-grace-period" .Values.dnsProxy.idleConnectionGracePeriod
  "tofqdns-max-deferred-connection-deletes" .Values.dnsProxy.maxDeferredConnectionDeletes
  "tofqdns-min-ttl" .Values.dnsProxy.minTtl
  "tofqdns-proxy-port" .Values.dnsProxy.proxyPort
  "tofqdns-proxy-response-max-delay" .Values.dnsProxy.proxyResponseMaxDelay
  "labels" .Values.labels
  "devices" (join "," .Values.devices)
  "tunnel-protocol" (.Values.tunnelProtocol | replace "vxlan" "")
  "datapath-mode" (.Values.bpf.datapathMode | replace "veth" "")
  "bpf-lb-dsr-dispatch" (.Values.loadBalancer.dsrDispatch | replace "opt" "")
  "enable-bandwidth-manager" (.Values.bandwidthManager.enabled | default "")
  "enable-bbr" (and .Values.bandwidthManager.enabled .Values.bandwidthManager.bbr | default "")
  "enable-bbr-hostns-only" (.Values.bandwidthManager.bbrHostNamespaceOnly | default "")
  "tunnel-port" (.Values.tunnelPort | default "")
  "enable-health-checking" .Values.healthChecking
  "enable-endpoint-health-checking" .Values.endpointHealthChecking.enabled
  "agent-health-addr" (print "127.0.0.1:" .Values.healthPort)
  "enable-service-topology" .Values.loadBalancer.serviceTopology
  "kube-proxy-replacement" .Values.kubeProxyReplacement
  "kube-proxy-replacement-healthz-bind-address" (ternary .Values.kubeProxyReplacementHealthzBindAddr "" $replaces)
  "cni-exclusive" $exclusive
  "enable-host-port" $hostPorts
  "nodeport-addresses" (join "," .Values.nodePort.addresses)
  "enable-identity-mark" .Values.enableIdentityMark
  "service-no-backend-response" .Values.serviceNoBackendResponse
  "policy-deny-response" .Values.policyDenyResponse
  "default-lb-service-ipam" .Values.defaultLBServiceIPAM
  "enable-source-ip-verification" .Values.daemon.enableSourceIPVerification
  "bpf-lb-algorithm" .Values.loadBalancer.algorithm
  "bpf-lb-algorithm-annotation" .Values.bpf.lbAlgorithmAnnotation
  "bpf-lb-maglev-table-size" .Values.maglev.tableSize
  "bpf-lb-maglev-hash-seed" .Values.maglev.hashSeed
  "bpf-lb-mode" .Values.loadBalancer.mode
  "bpf-lb-mode-annotation" .Values.bpf.lbModeAnnotation
  "bpf-lb-acceleration" .Values.loadBalancer.acceleration
  "enable-l2-announcements" .Values.l2announcements.enabled
  "l2-announcements-lease-duration" .Values.l2announcements.leaseDuration
  "l2-announcements-retry-period" .Values.l2announcements.leaseRetryPeriod
  "bpf-lb-external-clusterip" (.Values.bpf.lbExternalClusterIP | default "")
  "enable-local-redirect-policy" (or .Values.localRedirectPolicies.enabled .Values.localRedirectPolicy | default "")
  "lrp-address-matcher-cidrs" (join "," .Values.localRedirectPolicies.addressMatcherCIDRs)
  "routing-mode" .Values.routingMode
  "auto-direct-node-routes" .Values.autoDirectNodeRoutes
  "direct-routing-skip-unreachable" .Values.directRoutingSkipUnreachable
  "underlay-protocol" .Values.underlayProtocol
  "mtu" .Values.MTU
  "enable-egress-gateway" .Values.egressGateway.enabled
  "enable-host-firewall" .Values.hostFirewall.enabled
  "enable-ipv4-masquerade" .Values.enableIPv4Masquerade
  "enable-ipv6-masquerade" .Values.enableIPv6Masquerade
  "ipv4-native-routing-cidr" .Values.ipv4NativeRoutingCIDR
  "ipv6-native-routing-cidr" .Values.ipv6NativeRoutingCIDR
  "enable-ip-masq-agent" .Values.ipMasqAgent.enabled
  "bpf-flow-cache-max" .Values.bpf.flowCacheMax
  "enable-bpf-encapsulation" (.Values.bpf.encapsulation | default "")
  "enable-host-legacy-routing" (ternary "false" "" (eq (toString .Values.bpf.hostLegacyRouting) "false"))
  "tunnel-notrack" (.Values.tunnelNotrack | default "")
  "bpf-lb-sock" (.Values.socketLB.enabled | default "")
  "bpf-lb-sock-hostns-only" (.Values.socketLB.hostNamespaceOnly | default "")
  "enable-ipv4-big-tcp" (.Values.enableIPv4BIGTCP | default "")
  "enable-ipv6-big-tcp" (.Values.enableIPv6BIGTCP | default "")
  "enable-tcx" .Values.bpf.enableTCX
  "bpf-policy-map-max" .Values.bpf.policyMapMax
  "bpf-lb-map-max" .Values.bpf.lbMapMax
  "bpf-ct-global-tcp-max" (.Values.bpf.ctTcpMax | default "")
  "bpf-ct-global-any-max" (.Values.bpf.ctAnyMax | default "")
  "bpf-nat-global-max" (.Values.bpf.natMax | default "")
  "bpf-map-dynamic-size-ratio" (.Values.bpf.mapDynamicSizeRatio | default "")
  "monitor-aggregation" .Values.bpf.monitorAggregation
  "monitor-aggregation-interval" .Values.bpf.monitorInterval
  "debug" .Values.debug.enabled
  "clustermesh-config" "/etc/causeway/mesh"
  "clustermesh-cache-ttl" .Values.clustermesh.cacheTTL
  "clustermesh-default-global-namespace" .Values.clustermesh.defaultGlobalNamespace
  "clustermesh-enable-mcs-api" .Values.clustermesh.mcsapi.enabled
  "clustermesh-enable-endpoint-sync" (.Values.clustermesh.enableEndpointSliceSynchronization | default "")
  "prometheus-serve-addr" (ternary (print ":" .Values.prometheus.port) "" .Values.prometheus.enabled)
  "operator-prometheus-serve-addr" (ternary (print ":" .Values.operator.prometheus.port) "" .Values.operator.prometheus.enabled)
}}
{{- range $name, $value := include "causeway.poolOptions" . | fromJson }}{{ $_ := set $options $name $value }}{{ end }}
{{- range $name, $value := include "causeway.hubbleOptions" . | fromJson }}{{ $_ := set $options $name $value }}{{ end }}
{{- range $name, $value := include "causeway.ingressOptions" . | fromJson }}{{ $_ := set $options $name $value }}{{ end }}
{{- with and .Values.bgpControlPlane.enabled .Values.bgpControlPlane }}
  {{- $_ := merge $options (dict
    "enable-bgp-control-plane" "true"
    "bgp-secrets-namespace" .secretsNamespace.name
    "enable-bgp-control-plane-status-report" (toString .statusReport.enabled)
    "bgp-router-id-allocation-mode" .routerIDAllocation.mode
    "bgp-router-id-allocation-ip-pool" .routerIDAllocation.ipPool
    "enable-bgp-legacy-origin-attribute" (toString .legacyOriginAttribute.enabled)
    "enable-no-service-endpoints-routable" (toString $.Values.enableNoServiceEndpointsRoutable)
  ) }}
{{- end }}
{{- with and .Values.authentication.mutual.spire.enabled .Values.authentication.mutual }}
  {{- $_ := merge $options (dict
    "mesh-auth-mutual-enabled" "true"
    "mesh-auth-mutual-listener-port" .port
    "mesh-auth-mutual-connect-timeout" .connectTimeout
  ) }}
{{- end }}
{{- with and .Values.encryption.enabled .Values.encryption }}
  {{- $_ := set $options (print "enable-" .type) "true" }}
  {{- if and .nodeEncryption (ne .type "wireguard") }}{{ fail "encryption.nodeEncryption needs encryption.type=wireguard" }}{{ end }}
  {{- /* Before Cilium 1.19, the values for egress stood directly below strictMode. */}}
  {{- $_ = merge $options (dict
    "encrypt-node" (.nodeEncryption | default "")
    "encryption-clear-clusters" (join "," .clearClusters)
    "enable-encryption-strict-mode-egress" (or .strictMode.egress.enabled .strictMode.enabled | default "")
    "encryption-strict-egress-cidr" (or .strictMode.egress.cidr .strictMode.cidr | default "")
    "enable-encryption-strict-mode-ingress" (.strictMode.ingress.enabled | default "")
  ) }}
  {{- if .nodeEncryption }}
    {{- $_ = set $options "node-encryption-clear-ports" (list 2379 2380 6443 (int $.Values.store.port) (int $.Values.store.peerPort) (int $.Values.k8sServicePort) | compact | uniq | join ",") }}
    {{- $meshPorts := list (int ($.Values.clustermesh.apiserver.service.nodePort | default 32379)) }}
    {{- range include "causeway.remoteClusters" $ | fromJson }}{{ $meshPorts = append $meshPorts (int (.port | default 32379)) }}{{ end }}
    {{- $_ = set $options "node-encryption-mesh-ports" ($meshPorts | uniq | join ",") }}
  {{- end }}
  {{- /* With IPsec, too: the agents then say that it has no effect. */}}
  {{- $_ = set $options "wireguard-program" (ternary "none" "" .wireguard.userspaceFallback) }}
  {{- if eq .type "wireguard" }}
    {{- $_ = set $options "wireguard-persistent-keepalive" .wireguard.persistentKeepalive }}
  {{- else if eq .type "ipsec" }}
    {{- $_ = merge $options (dict
      "ipsec-key-file" (print .ipsec.mountPath "/" .ipsec.keyFile)
      "enable-ipsec-key-watcher" (toString .ipsec.keyWatcher)
      "ipsec-key-rotation-duration" .ipsec.keyRotationDuration
    ) }}
  {{- end }}
{{- end }}
{{- /* Agents raise an alarm for each of these. */}}
{{- range include "causeway.missingFeatures" . | fromJson }}
  {{- if .option }}{{ $_ := set $options (tpl .option $) .value }}{{ end }}
{{- end }}
{{- range $name, $value := .Values.extraConfig }}{{ $_ := set $options $name $value }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-config") | nindent 2 }}
data:
  {{- range $name, $value := $options }}
  {{- if and (not (kindIs "invalid" $value)) (toString $value) }}
  {{ $name }}: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
  {{- end }}
  {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-store-client") | nindent 2 }}
data:
  client.yaml: | {{- include "causeway.storeClient" . | nindent 4 }}
{{- with and .Values.ipMasqAgent.enabled .Values.ipMasqAgent.config }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list $ "ip-masq-agent") | nindent 2 }}
data:
  config: {{ toJson . | quote }}
{{- end }}
{{- if not .Values.cni.configMap }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-cni") | nindent 2 }}
data:
  # With version 1.1.0 a runtime would report the node as not ready whenever its agent restarts.
  {{ .Values.cni.configMapKey }}: |
    {"cniVersion": "1.0.0", "name": "causeway", "plugins": [
      {"type": "causeway-cni", "capabilities": {"bandwidth": true
        {{- if $hostPorts }}, "portMappings": true{{ end }}}}
      {{- if eq (toString .Values.cni.chainingMode) "portmap" }},
      {"type": "portmap", "capabilities": {"portMappings": true}}
      {{- end }}
    ]}
{{- end }}
