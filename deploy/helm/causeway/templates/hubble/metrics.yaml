{{- include "causeway.complete" . }}

{{- /* A headless Service for each pod's metrics, and its ServiceMonitor. Takes {root, name, app, selector, portName, port, annotations, monitor, endpoint}. */}}
{{- define "causeway.hubbleMetrics" }}
{{- $annotations := deepCopy .annotations }}
{{- if not .monitor.enabled }}{{ $annotations = merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" (toString .port)) }}{{ end }}
---
apiVersion: v1
kind: Service
metadata: {{- include "causeway.metadata" (list .root .name (dict "k8s-app" .app)) | nindent 2 }}
  annotations: {{ toJson $annotations }}
spec:
  clusterIP: None
  selector: {k8s-app: {{ .selector }}}
  ports: [{name: {{ .portName }}, port: {{ .port }}, targetPort: {{ .port }}}]
{{- if .monitor.enabled }}
{{- $endpoint := dict "port" .portName "path" "/metrics" }}
{{- range $name, $value := pick .monitor "interval" "scrapeTimeout" "relabelings" "metricRelabelings" "tlsConfig" }}
  {{- if $value }}{{ $_ := set $endpoint $name $value }}{{ end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "causeway.metadata" (list .root .app .monitor.labels) | nindent 2 }}
  annotations: {{ merge (dict) .monitor.annotations .root.Values.hubble.annotations | toJson }}
spec:
  selector: {matchLabels: {k8s-app: {{ .app }}}}
  {{- with .monitor.jobLabel }}
  jobLabel: {{ quote . }}
  {{- end }}
  endpoints: [{{ merge $endpoint .endpoint | toJson }}]
{{- end }}
{{- end }}

{{- $hubble := .Values.hubble }}
{{- with (include "causeway.hubble" . | fromJson).metricsPort }}
{{- $node := dict "sourceLabels" (list "__meta_kubernetes_pod_node_name") "targetLabel" "node" }}
{{- include "causeway.hubbleMetrics" (dict "root" $ "name" "hubble-metrics" "app" "hubble" "selector" "causeway" "portName" "hubble-metrics" "port" .
  "annotations" (merge (dict) $hubble.metrics.serviceAnnotations $hubble.annotations) "monitor" $hubble.metrics.serviceMonitor
  "endpoint" (dict "honorLabels" true "relabelings" (list $node) "scheme" (ternary "https" "http" $hubble.metrics.tls.enabled))
) }}
{{- end }}
{{- with $hubble.relay }}{{ if and .enabled (or .prometheus.enabled .prometheus.serviceMonitor.enabled) }}
{{- include "causeway.hubbleMetrics" (dict "root" $ "name" "hubble-relay-metrics" "app" "hubble-relay" "selector" "hubble-relay" "portName" "metrics"
  "port" .prometheus.port "annotations" .annotations "monitor" .prometheus.serviceMonitor "endpoint" dict
) }}
{{- end }}{{ end }}
{{- with $hubble.metrics.dashboards }}{{ if .enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: hubble-dashboard
  namespace: {{ .namespace | default $.Release.Namespace }}
  labels: {{ merge (dict .label (toString .labelValue)) $.Values.commonLabels | toJson }}
  annotations: {{ toJson .annotations }}
data: {{- ($.Files.Glob "files/dashboards/hubble.json").AsConfig | nindent 2 }}
{{- end }}{{ end }}
