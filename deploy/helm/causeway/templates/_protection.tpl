{{/* The values that promise protection and would give none, each with the reason, as a JSON object. Waived ones are left out. */}}
{{- define "causeway.brokenPromises" }}
{{- $broken := dict }}
{{- range $path, $feature := include "causeway.missingFeatures" . | fromJson }}
  {{- if and $feature.protects (semverCompare (print ">=" ($feature.since | default "0.0.0")) $.Values.defaultsOf) }}{{ $_ := set $broken $path (print "Causeway lacks this, so " $feature.loses) }}{{ end }}
{{- end }}
{{- if and .Values.encryption.enabled (eq .Values.encryption.type "ztunnel") }}
  {{- $_ := set $broken "encryption.enabled" "Causeway has no ztunnel, so traffic between nodes is NOT encrypted; set encryption.type=wireguard" }}
{{- end }}
{{- with .Values.clustermesh.apiserver.service }}
  {{- if and $.Values.clustermesh.useAPIServer .loadBalancerSourceRanges (ne .type "LoadBalancer") }}
    {{- $why := printf "it needs the type LoadBalancer, so this Service of type %s is open to ALL addresses" .type }}
    {{- $_ := set $broken "clustermesh.apiserver.service.loadBalancerSourceRanges" $why }}
  {{- end }}
{{- end }}
{{- range ternary .Values.etcd.endpoints list (and .Values.etcd.enabled .Values.etcd.ssl) }}
  {{- if hasPrefix "http://" . }}{{ $_ := set $broken "etcd.ssl" (printf "it needs https, so %s is reached WITHOUT TLS" .) }}{{ end }}
{{- end }}
{{- with .Values.hubble }}
  {{- if and $.Values.authentication.mutual.spire.enabled (not (and .enabled .tls.enabled)) }}
    {{- $_ := set $broken "authentication.mutual.spire.enabled" "it needs hubble.enabled and hubble.tls.enabled for the nodes' certificates, so NO pod of another node is authenticated" }}
  {{- end }}
  {{- if and .enabled .relay.enabled .relay.tls.server.mtls (not .relay.tls.server.enabled) }}
    {{- $_ := set $broken "hubble.relay.tls.server.mtls" "it needs hubble.relay.tls.server.enabled, so EVERY pod may read the relay" }}
  {{- end }}
  {{- if and (include "causeway.hubble" $ | fromJson).metricsPort .metrics.tls.server.mtls.enabled (not .metrics.tls.enabled) }}
    {{- $_ := set $broken "hubble.metrics.tls.server.mtls.enabled" "it needs hubble.metrics.tls.enabled, so EVERYBODY may read the metrics" }}
  {{- end }}
{{- end }}
{{- range .Values.waive }}{{ $_ := unset $broken . }}{{ end }}
{{- toJson $broken }}
{{- end }}
