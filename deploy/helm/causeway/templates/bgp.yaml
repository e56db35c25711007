{{- include "causeway.complete" . }}
{{- with and .Values.bgpControlPlane.enabled .Values.bgpControlPlane.secretsNamespace }}
{{- if and .create (not (get (include "causeway.secretCopies" $ | fromJson) .name)) }}
apiVersion: v1
kind: Namespace
metadata:
  name: {{ quote .name }}
  labels: {app.kubernetes.io/part-of: causeway}
  # Users put their own Secrets there.
  annotations: {{ include "causeway.kept" $ }}
{{- end }}
{{- if .name }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: causeway-bgp-secrets, namespace: {{ quote .name }}, labels: {app.kubernetes.io/part-of: causeway}}
rules: [{apiGroups: [""], resources: [secrets], verbs: [list, watch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: causeway-bgp-secrets, namespace: {{ quote .name }}, labels: {app.kubernetes.io/part-of: causeway}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: causeway-bgp-secrets}
subjects:
  - {kind: ServiceAccount, name: causeway, namespace: {{ $.Release.Namespace }}}
  - {kind: ServiceAccount, name: causeway-operator, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
