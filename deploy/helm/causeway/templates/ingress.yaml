{{- include "causeway.complete" . }}
{{- with and .Values.ingressController.enabled .Values.ingressController }}
{{- $type := ternary "ClusterIP" .service.type .hostNetwork.enabled }}
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: cilium
  labels: {app.kubernetes.io/part-of: causeway}
  annotations: {ingressclass.kubernetes.io/is-default-class: {{ quote .default }}}
spec: {controller: cilium.io/ingress-controller}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ quote .service.name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ merge (dict "cilium.io/ingress" "true" "app.kubernetes.io/part-of" "causeway") .service.labels | toJson }}
  annotations: {{ toJson .service.annotations }}
spec:
  type: {{ $type }}
  ipFamilyPolicy: PreferDualStack
  ports:
    {{- range list (list "http" 80 .service.insecureNodePort) (list "https" 443 .service.secureNodePort) }}
    - {name: {{ first . }}, port: {{ index . 1 }}{{ if and (last .) (ne $type "ClusterIP") }}, nodePort: {{ last . | int }}{{ end }}}
    {{- end }}
  {{- if ne $type "ClusterIP" }}
  externalTrafficPolicy: {{ .service.externalTrafficPolicy }}
  {{- end }}
  {{- if eq $type "LoadBalancer" }}
  allocateLoadBalancerNodePorts: {{ .service.allocateLoadBalancerNodePorts }}
  {{- range $field, $value := pick .service "loadBalancerClass" "loadBalancerIP" }}
  {{- if $value }}{{ dict $field $value | toYaml | nindent 2 }}{{ end }}
  {{- end }}
  {{- end }}
{{- end }}
