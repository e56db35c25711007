{{- /* Hubble's objects around the agents. The ConfigMaps are no part of config.yaml, whose changes restart pods. */}}
{{- include "causeway.complete" . }}
{{- $hubble := .Values.hubble }}
{{- $ports := include "causeway.hubble" . | fromJson }}
{{- range list "relay" "ui" }}
  {{- if and (get $hubble .).enabled (not (and $hubble.enabled $ports.port)) }}
    {{- fail (printf "hubble.%s.enabled needs hubble.enabled=true and a port in hubble.listenAddress" .) }}
  {{- end }}
{{- end }}
{{- if $hubble.enabled }}
{{- if eq (toString $hubble.metrics.enabled) "true" }}{{ fail "hubble.metrics.enabled is a list of metrics, such as {dns,drop,flow}" }}{{ end }}
{{- if and $hubble.metrics.enabled $hubble.metrics.dynamic.enabled }}
  {{- fail "give hubble.metrics.enabled or hubble.metrics.dynamic.enabled, not both" }}
{{- end }}
{{- if $ports.port }}
apiVersion: v1
kind: Service
metadata: {{- include "causeway.metadata" (list . "hubble-peer" (dict "app.kubernetes.io/name" "hubble-peer")) | nindent 2 }}
  annotations: {{ toJson $hubble.annotations }}
spec:
  selector: {k8s-app: causeway}
  internalTrafficPolicy: Local
  ports:
    - name: peer-service
      port: {{ $hubble.peerService.servicePort | default (ternary 443 80 $hubble.tls.enabled) }}
      targetPort: {{ $hubble.peerService.targetPort | default $ports.port }}
{{- end }}
{{- range include "causeway.hubbleCertificates" . | fromJson }}
{{- if .cert }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata: {{- include "causeway.metadata" (list $ .secret) | nindent 2 }}
data:
  ca.crt: {{ required (printf "the cert for %s needs its authority in tls.ca.cert" .secret) $.Values.tls.ca.cert | quote }}
  tls.crt: {{ quote .cert }}
  tls.key: {{ required (printf "the cert for %s needs its key" .secret) .key | quote }}
{{- end }}
{{- end }}
{{- with $hubble.metrics.dynamic }}{{ if and .enabled .config.createConfigMap }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list $ .config.configMapName) | nindent 2 }}
data:
  dynamic-metrics.yaml: | {{- dict "metrics" .config.content | toYaml | nindent 4 }}
{{- end }}{{ end }}
{{- with $hubble.export.dynamic }}{{ if and .enabled .config.createConfigMap }}
{{- $exporters := list }}
{{- range .config.content | default (list (dict "name" "all" "filePath" $hubble.export.static.filePath)) }}
  {{- $exporters = append $exporters (mergeOverwrite (deepCopy .) (include "causeway.hubbleOfAllExporters" $ | fromJson)) }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list $ .config.configMapName) | nindent 2 }}
data:
  flowlogs.yaml: | {{- dict "flowLogs" $exporters | toYaml | nindent 4 }}
{{- end }}{{ end }}
{{- end }}
