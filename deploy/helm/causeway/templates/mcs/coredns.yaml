{{- include "causeway.complete" . }}
{{- $mcs := .Values.clustermesh.mcsapi }}
{{- $dns := $mcs.corednsAutoConfigure.coredns }}
{{- if and $mcs.corednsAutoConfigure.enabled (not $mcs.enabled) }}
  {{- fail "clustermesh.mcsapi.corednsAutoConfigure.enabled needs clustermesh.mcsapi.enabled" }}
{{- end }}
{{- if $mcs.enabled }}
# With its option multicluster, CoreDNS does not get ready until it can read ServiceImports.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: causeway-coredns, labels: {app.kubernetes.io/part-of: causeway}}
rules:
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceimports], verbs: [list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: causeway-coredns, labels: {app.kubernetes.io/part-of: causeway}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: causeway-coredns}
subjects: [{kind: ServiceAccount, name: {{ quote $dns.serviceAccountName }}, namespace: {{ quote $dns.namespace }}}]
{{- end }}

{{- define "causeway.corednsPod" -}}
{{- $dns := .Values.clustermesh.mcsapi.corednsAutoConfigure.coredns -}}
{{ include "causeway.scheduling" (list . .Values.operator "system-cluster-critical") }}
{{ include "causeway.nonRoot" . }}
serviceAccountName: causeway-coredns-setup
restartPolicy: OnFailure
containers:
  - name: coredns
    {{- include "causeway.unprivileged" . | nindent 4 }}
    command: [causeway, chart, coredns]
    args:
      - --namespace={{ $dns.namespace }}
      - --deployment={{ $dns.deploymentName }}
      - --config-map={{ $dns.configMapName }}
      - --cluster-domain={{ $dns.clusterDomain }}
      - --clusterset-domain={{ $dns.clustersetDomain }}
    env: {{- include "causeway.apiServerEnv" . | nindent 6 }}
    {{- include "causeway.helperResources" (list . .Values.jobResources) | nindent 4 }}
{{- end }}

{{- if $mcs.corednsAutoConfigure.enabled }}
{{- $pod := include "causeway.corednsPod" . }}
---
{{ include "causeway.serviceAccount" (dict "root" . "name" "causeway-coredns-setup") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: causeway-coredns-setup, namespace: {{ quote $dns.namespace }}, labels: {app.kubernetes.io/part-of: causeway}}
rules:
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ quote $dns.configMapName }}], verbs: [get, patch]}
  - {apiGroups: [apps], resources: [deployments], resourceNames: [{{ quote $dns.deploymentName }}], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: causeway-coredns-setup, namespace: {{ quote $dns.namespace }}, labels: {app.kubernetes.io/part-of: causeway}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: causeway-coredns-setup}
subjects: [{kind: ServiceAccount, name: causeway-coredns-setup, namespace: {{ .Release.Namespace }}}]
---
# A Job cannot be changed, so each version of it has another name.
apiVersion: batch/v1
kind: Job
metadata: {{- include "causeway.metadata" (list . (print "causeway-coredns-setup-" (sha256sum $pod | trunc 8))) | nindent 2 }}
spec:
  template:
    spec: {{- $pod | nindent 6 }}
{{- end }}
