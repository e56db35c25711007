{{- include "causeway.complete" . }}
{{- range $namespace, $creates := include "causeway.secretCopies" . | fromJson }}
{{- if $creates }}
---
apiVersion: v1
kind: Namespace
metadata:
  name: {{ quote $namespace }}
  labels: {app.kubernetes.io/part-of: causeway}
  # Nothing can be installed into a namespace while it is being deleted, and that can take any time.
  annotations: {{ include "causeway.kept" $ }}
{{- end }}
{{- range $account, $verbs := dict "causeway" (list "list" "watch") "causeway-operator" (list "create" "patch" "delete") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: {{ $account }}-ingress-secrets, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: causeway}}
rules: [{apiGroups: [""], resources: [secrets], verbs: {{ toJson $verbs }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: {{ $account }}-ingress-secrets, namespace: {{ quote $namespace }}, labels: {app.kubernetes.io/part-of: causeway}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $account }}-ingress-secrets}
subjects: [{kind: ServiceAccount, name: {{ $account }}, namespace: {{ $.Release.Namespace }}}]
{{- end }}
{{- end }}
