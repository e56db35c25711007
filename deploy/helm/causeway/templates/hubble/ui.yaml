{{- /* The page has pods of its own, so that policies and values for hubble-ui mean the page, and those for hubble-relay the API. */}}
{{- include "causeway.complete" . }}
{{- with .Values.hubble.ui }}{{ if .enabled }}
apiVersion: v1
kind: Service
metadata: {{- include "causeway.metadata" (list $ "hubble-ui" (merge (dict "k8s-app" "hubble-ui") .service.labels)) | nindent 2 }}
  annotations: {{ merge (dict) .service.annotations .annotations | toJson }}
spec:
  type: {{ .service.type }}
  selector: {k8s-app: hubble-ui}
  ports:
    - name: http
      port: 80
      targetPort: 8081
      {{- if and (eq .service.type "NodePort") .service.nodePort }}
      nodePort: {{ .service.nodePort }}
      {{- end }}
{{- $values := merge (dict "podSecurityContext" .securityContext) (omit . "securityContext" "backend" "frontend") }}
{{- range list "securityContext" "resources" }}
  {{- $_ := set $values . (deepCopy (get $.Values.hubble.ui.backend . | default (get $.Values.hubble.ui.frontend .))) }}
{{- end }}
{{- range list "extraEnv" "extraVolumes" "extraVolumeMounts" }}
  {{- $_ := set $values . (concat (get $.Values.hubble.ui.frontend .) (get $.Values.hubble.ui.backend .) | uniq) }}
{{- end }}
{{- $args := list (printf "--ui-listen-address=%s:8081" (ternary "" "0.0.0.0" .frontend.server.ipv6.enabled)) (print "--ui-base-path=" .baseUrl) }}
{{- $ports := list (dict "name" "http" "containerPort" 8081) }}
{{- include "causeway.hubbleRelay" (dict "root" $ "name" "hubble-ui" "values" $values "args" $args "ports" $ports) }}
{{- if .ingress.enabled }}
{{- $paths := list (dict "path" .baseUrl "pathType" "Prefix" "backend" (dict "service" (dict "name" "hubble-ui" "port" (dict "name" "http")))) }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {{- include "causeway.metadata" (list $ "hubble-ui" (merge (dict "k8s-app" "hubble-ui") .ingress.labels)) | nindent 2 }}
  annotations: {{ merge (dict) .ingress.annotations .annotations | toJson }}
spec:
  {{- with .ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls: {{ toJson .ingress.tls }}
  rules:
    {{- /* A rule without a host would show all flows under every name, so the default is a name that nobody resolves. */}}
    {{- range .ingress.hosts | default (list "chart-example.local") }}
    - {host: {{ quote . }}, http: {paths: {{ toJson $paths }}}}
    {{- end }}
{{- end }}
{{- end }}{{ end }}
