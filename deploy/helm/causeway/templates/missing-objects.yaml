{{- /* A Job for objects that cannot be part of the release, because they must exist before it or belong to the user afterwards. */}}
{{- include "causeway.complete" . }}
{{- $objects := list }}
{{- $rules := list }}
{{- if and (include "causeway.isOffline" .) (not .Values.operator.skipCRDCreation) }}
  {{- range $file, $_ := .Files.Glob "crds/*.yaml" }}
    {{- range $.Files.Get $file | splitList "\n---\n" }}
      {{- $document := fromYaml . }}
      {{- range $document.items | default (list $document) }}
        {{- $objects = append $objects (dict "path" (print "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/" .metadata.name) "object" .) }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- $rules = append $rules (dict "apiGroups" (list "apiextensions.k8s.io") "resources" (list "customresourcedefinitions") "verbs" (list "create")) }}
{{- end }}
{{- with .Values.ipam.operator.autoCreateCiliumPodIPPools }}
  {{- range $name, $spec := . }}
    {{- $pool := dict "apiVersion" "cilium.io/v2alpha1" "kind" "CiliumPodIPPool" "metadata" (dict "name" $name) "spec" $spec }}
    {{- $objects = append $objects (dict "path" (print "/apis/cilium.io/v2alpha1/ciliumpodippools/" $name) "object" $pool) }}
  {{- end }}
  {{- $rules = append $rules (dict "apiGroups" (list "cilium.io") "resources" (list "ciliumpodippools") "verbs" (list "create")) }}
{{- end }}
{{- define "causeway.missingObjectsPod" -}}
{{ include "causeway.scheduling" (list . (omit .Values.operator "affinity") "system-cluster-critical") }}
{{ include "causeway.nonRoot" . }}
serviceAccountName: causeway-objects
restartPolicy: OnFailure
containers:
  - name: create
    {{- include "causeway.unprivileged" . | nindent 4 }}
    command: [causeway, chart, create-missing, {{ quote .Release.Namespace }}, causeway-objects]
    env: {{- include "causeway.apiServerEnv" . | nindent 6 }}
    {{- include "causeway.helperResources" (list . .Values.jobResources) | nindent 4 }}
{{- end }}
{{- if $objects }}
{{- $pod := include "causeway.missingObjectsPod" . }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "causeway.metadata" (list . "causeway-objects") | nindent 2 }}
data:
  objects.json: {{ toJson $objects | quote }}
---
{{ include "causeway.serviceAccount" (dict "root" . "name" "causeway-objects") }}
---
{{ include "causeway.role" (dict "root" . "kind" "ClusterRole" "name" "causeway-objects") }}
rules: {{ toJson $rules }}
---
{{ include "causeway.role" (dict "root" . "kind" "Role" "name" "causeway-objects") }}
rules: [{apiGroups: [""], resources: [configmaps], resourceNames: [causeway-objects], verbs: [get]}]
---
# A Job cannot be changed, so each version of it has another name.
apiVersion: batch/v1
kind: Job
metadata: {{- include "causeway.metadata" (list . (print "causeway-objects-" (print (toJson $objects) $pod | sha256sum | trunc 8))) | nindent 2 }}
spec:
  template:
    spec: {{- $pod | nindent 6 }}
{{- end }}
