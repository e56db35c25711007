{{- include "causeway.complete" . }}
{{- $create := toString .Values.gatewayAPI.gatewayClass.create }}
{{- $hasKind := .Capabilities.APIVersions.Has "gateway.networking.k8s.io/v1/GatewayClass" }}
{{- if and .Values.gatewayAPI.enabled (or (eq $create "true") (and (eq $create "auto") $hasKind)) }}
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: cilium
  labels: {app.kubernetes.io/part-of: causeway}
spec: {controllerName: io.cilium/gateway-controller}
{{- end }}
