{{- include "causeway.complete" . }}
{{- with .Values.dashboards }}{{ if or .enabled $.Values.operator.dashboards.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: causeway-dashboards
  namespace: {{ .namespace | default $.Release.Namespace }}
  labels: {{ dict .label (toString .labelValue) | toJson }}
  annotations: {{ toJson .annotations }}
data: {{- ($.Files.Glob "files/dashboards/causeway-*.json").AsConfig | nindent 2 }}
{{- end }}{{ end }}
{{- with .Values.prometheus.serviceMonitor }}{{ if or .enabled $.Values.operator.prometheus.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {name: causeway, namespace: {{ $.Release.Namespace }}, labels: {{ toJson .labels }}}
spec:
  selector: {matchLabels: {app.kubernetes.io/part-of: causeway}}
  jobLabel: k8s-app
  podMetricsEndpoints:
    - {port: metrics, interval: {{ .interval }}}
    - {port: mirror-metrics, interval: {{ .interval }}}
{{- end }}{{ end }}
{{- with .Values.prometheus.rules }}{{ if .enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {name: causeway, namespace: {{ $.Release.Namespace }}, labels: {{ toJson .labels }}}
spec: {{- $.Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}{{ end }}
