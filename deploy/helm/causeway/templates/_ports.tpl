{{/* The TCP ports that the chart's pods listen at. Nearly all pods use the host's network, so they share each node's ports. */}}

{{/* The ports of all pods but Envoy's, as a JSON list of {pod, value, port}. `value` is what a user changes. */}}
{{- define "causeway.portsBesideEnvoy" }}
{{- $values := .Values }}
{{- $hubble := include "causeway.hubble" . | fromJson }}
{{- $replaces := include "causeway.replacesKubeProxy" . }}
{{- $healthz := regexFind "^(0[.]0[.]0[.]0|\\[::\\])?:[0-9]+$" $values.kubeProxyReplacementHealthzBindAddr | regexFind "[0-9]+$" }}
{{- $server := $values.clustermesh.apiserver }}
{{- $byPod := dict
  "causeway" (dict
    "healthPort" $values.healthPort
    "extraConfig.cluster-health-port" (and $values.healthChecking (get $values.extraConfig "cluster-health-port" | default 4240))
    "prometheus.port" (and $values.prometheus.enabled $values.prometheus.port)
    "hubble.listenAddress" (and $values.hubble.enabled $hubble.port)
    "hubble.metrics.port" $hubble.metricsPort
    "authentication.mutual.port" (and $values.authentication.mutual.spire.enabled $values.authentication.mutual.port)
    "kubeProxyReplacementHealthzBindAddr" (and $replaces $healthz)
    "dnsProxy.proxyPort" $values.dnsProxy.proxyPort
  )
  "causeway-operator" (dict
    "the operator's health port" 9234
    "operator.prometheus.port" (and $values.operator.prometheus.enabled $values.operator.prometheus.port)
  )
}}
{{- if not $values.etcd.enabled }}
  {{- $_ := set $byPod "causeway-store" (dict
    "store.port" $values.store.port
    "store.peerPort" (and (include "causeway.storeAnnounces" .) $values.store.peerPort)
    "store.metricsPort" $values.store.metricsPort
  ) }}
{{- end }}
{{- if $values.clustermesh.useAPIServer }}
  {{- $mirrors := $server.kvstoremesh.enabled }}
  {{- $_ := set $byPod "clustermesh-apiserver" (dict
    "clustermesh.apiserver.service.nodePort" ($server.service.nodePort | default 32379)
    "clustermesh.apiserver.healthPort" $server.healthPort
    "clustermesh.apiserver.metrics.port" (and $server.metrics.enabled $server.metrics.port)
    "clustermesh.apiserver.kvstoremesh.healthPort" (and $mirrors $server.kvstoremesh.healthPort)
    "clustermesh.apiserver.metrics.kvstoremesh.port" (and $mirrors $server.metrics.enabled $server.metrics.kvstoremesh.port)
  ) }}
{{- end }}
{{- $all := list }}
{{- range $pod, $ports := $byPod }}
  {{- range $value, $port := $ports }}
    {{- if int $port }}{{ $all = append $all (dict "pod" $pod "value" $value "port" (int $port)) }}{{ end }}
  {{- end }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* The port of Envoy's metrics, if it serves them. Its default gives way, because installations without Envoy may use that port. */}}
{{- define "causeway.envoyMetricsPort" }}
{{- if and .Values.l7Proxy .Values.envoy.prometheus.enabled }}
  {{- $port := int .Values.envoy.prometheus.port }}
  {{- range include "causeway.portsBesideEnvoy" . | fromJsonArray }}
    {{- if and (eq $port 9964) (eq (int .port) 9964) }}{{ $port = 9968 }}{{ end }}
  {{- end }}
  {{- $port }}
{{- end }}
{{- end }}

{{/*
Fails for a port that is wanted twice by one pod, or also by a pod that every node has. Other pods can still run on
different nodes, so their clashes are printed, one on each line.
*/}}
{{- define "causeway.portClashes" }}
{{- $all := include "causeway.portsBesideEnvoy" . | fromJsonArray }}
{{- with include "causeway.envoyMetricsPort" . }}
  {{- $all = append $all (dict "pod" "causeway-envoy" "value" "envoy.prometheus.port" "port" .) }}
{{- end }}
{{- with .Values.ingressController }}
  {{- /* Otherwise Envoy may never listen there, or only on some nodes. */}}
  {{- if and .enabled .hostNetwork.enabled (eq .loadbalancerMode "shared") (not .hostNetwork.nodes.matchLabels) }}
    {{- $all = append $all (dict "pod" "causeway-envoy" "value" "ingressController.hostNetwork.sharedListenerPort" "port" .hostNetwork.sharedListenerPort) }}
  {{- end }}
{{- end }}
{{- $daemons := list "causeway" "causeway-envoy" }}
{{- $onEveryNode := ternary $daemons list (not (or (omit .Values.nodeSelector "kubernetes.io/os") .Values.affinity)) }}
{{- range $index, $one := $all }}
  {{- range $other := slice $all 0 $index }}
    {{- if eq (int $one.port) (int $other.port) }}
      {{- $clash := printf "%s and %s are both %d" $other.value $one.value (int $one.port) }}
      {{- if or (eq $one.pod $other.pod) (and (has $one.pod $daemons) (has $other.pod $daemons)) (has $one.pod $onEveryNode) (has $other.pod $onEveryNode) }}
        {{- fail (print $clash ": these pods use the ports of their node, so change one of the two") }}
      {{- end }}
      {{- printf "%s, so %s and %s must run on different nodes.\n" $clash $other.pod $one.pod }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
