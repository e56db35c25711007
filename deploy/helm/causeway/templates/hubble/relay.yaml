{{- include "causeway.complete" . }}
{{- with .Values.hubble.relay }}{{ if .enabled }}
apiVersion: v1
kind: Service
metadata: {{- include "causeway.metadata" (list $ "hubble-relay" (dict "k8s-app" "hubble-relay")) | nindent 2 }}
  annotations: {{ toJson .annotations }}
spec:
  type: {{ .service.type }}
  selector: {k8s-app: hubble-relay}
  ports:
    - port: {{ .servicePort | default (ternary 443 80 .tls.server.enabled) }}
      targetPort: grpc
      {{- if and (eq .service.type "NodePort") .service.nodePort }}
      nodePort: {{ .service.nodePort }}
      {{- end }}
{{- $args := list (printf "--listen-address=%s:%v" (include "causeway.urlHost" .listenHost) .listenPort) "--ui-listen-address=off" }}
{{- $ports := list (dict "name" "grpc" "containerPort" (int .listenPort)) }}
{{- if .tls.server.enabled }}
  {{- $folder := "/etc/causeway/hubble/relay" }}
  {{- $args = concat $args (list (printf "--tls-relay-server-cert-file=%s/tls.crt" $folder) (printf "--tls-relay-server-key-file=%s/tls.key" $folder)) }}
  {{- if .tls.server.mtls }}{{ $args = append $args (printf "--tls-relay-client-ca-files=%s/ca.crt" $folder) }}{{ end }}
{{- else }}
  {{- $args = append $args "--disable-server-tls" }}
{{- end }}
{{- if or .prometheus.enabled .prometheus.serviceMonitor.enabled }}
  {{- $args = append $args (print "--metrics-listen-address=:" .prometheus.port) }}
  {{- $ports = append $ports (dict "name" "prometheus" "containerPort" (int .prometheus.port)) }}
{{- end }}
{{- include "causeway.hubbleRelay" (dict "root" $ "name" "hubble-relay" "values" . "args" $args "ports" $ports) }}
{{- end }}{{ end }}
