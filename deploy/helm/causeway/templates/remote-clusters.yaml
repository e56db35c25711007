{{- include "causeway.complete" . }}
{{- /* Processes follow these files, so a cluster is added or removed without a restart. */}}
{{- $clusters := include "causeway.remoteClusters" . | fromJson }}
{{- if and (or $clusters .Values.clustermesh.useAPIServer) (or (eq .Values.cluster.name "default") (not (int .Values.cluster.id))) }}
  {{- fail "a mesh needs cluster.name and cluster.id, different in each cluster" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata: {{- include "causeway.metadata" (list . "causeway-remote-clusters") | nindent 2 }}
data:
  {{- range $name, $cluster := $clusters }}
  {{- $host := print $name "." $.Values.clustermesh.config.domain }}
  {{- $file := dict }}
  {{- if $cluster.ips }}
    {{- $_ := set $file "cilium-host-aliases" (list (dict "hostname" $host "ips" $cluster.ips)) }}
  {{- else }}
    {{- $host = required (printf "clustermesh.config.clusters: %s needs ips or an address" $name) $cluster.address }}
  {{- end }}
  {{- $_ := set $file "endpoints" (list (printf "https://%s:%v" (include "causeway.urlHost" $host) ($cluster.port | default 32379))) }}
  {{- range list (list "trusted-ca-file" "ca.crt" "caCert") (list "cert-file" "tls.crt" "cert") (list "key-file" "tls.key" "key") }}
  {{- $path := index . 1 }}
  {{- with get ($cluster.tls | default dict) (last .) }}
  {{- $path = print $name "." $path }}
  {{ $path }}: {{ quote . }}
  {{- end }}
  {{- $_ := set $file (first .) (print "/etc/causeway/mesh/" $path) }}
  {{- end }}
  {{ quote $name }}: {{ toYaml $file | b64enc }}
  {{- end }}
{{- if or .Values.clustermesh.useAPIServer .Values.clustermesh.config.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-mesh-authorities") | nindent 2 }}
data:
  {{- with and .Values.tls.caBundle.enabled .Values.tls.caBundle.content }}
  ca.crt: {{ quote . }}
  {{- end }}
{{- end }}
{{- if include "causeway.hasMirror" . }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-mirrored-clusters") | nindent 2 }}
data:
  {{- range $name, $_ := $clusters }}
  {{ quote $name }}: | {{- include "causeway.storeClient" $ | nindent 4 }}
  {{- end }}
{{- end }}
