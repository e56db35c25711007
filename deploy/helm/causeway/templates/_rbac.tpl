{{/* Takes {root, name, annotations}. */}}
{{- define "causeway.serviceAccount" -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "causeway.metadata" (list .root .name) | nindent 2 }}
  annotations: {{ toJson .annotations }}
{{- end }}

{{/* Binds a role to the service account of the same name, and begins the role; its rules follow. Takes {root, kind, name, annotations}. */}}
{{- define "causeway.role" -}}
{{- $metadata := dict "name" .name "annotations" .annotations "labels" (dict "app.kubernetes.io/part-of" "causeway") -}}
{{- if eq .kind "Role" }}{{ $_ := set $metadata "namespace" .root.Release.Namespace }}{{ end -}}
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ .kind }}Binding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ .kind }}, name: {{ .name }}}
subjects: [{kind: ServiceAccount, name: {{ .name }}, namespace: {{ .root.Release.Namespace }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ .kind }}
metadata: {{ toJson $metadata }}
{{- end }}
