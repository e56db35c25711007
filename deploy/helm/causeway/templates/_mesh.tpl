{{/*
The files of a mesh, and the address of our own store. A process watches their Secrets and ConfigMaps itself, because a volume shows a change only after about a
minute. The volumes are what it starts from while the Kubernetes API server is down.

Each template takes (list $ ROLE...). A role is reader (agents and operators), mirror or server.
*/}}

{{/* Takes $ alone. */}}
{{- define "causeway.isMeshed" }}{{ if or .Values.clustermesh.useAPIServer .Values.clustermesh.config.enabled }}true{{ end }}{{ end }}

{{/* The ConfigMap with the authorities of clusters that have their own. Takes $ alone. */}}
{{- define "causeway.meshAuthorities" }}
{{- with .Values.tls.caBundle }}{{ ternary .name "causeway-mesh-authorities" (and .enabled (not .content)) }}{{ end }}
{{- end }}

{{/* The objects of some roles, as a JSON list of {kind, name, optional}. Only who connects to other clusters gets the certificate for them. */}}
{{- define "causeway.meshObjects" }}
{{- $values := (first .).Values }}
{{- $authorities := dict "kind" "configmap" "name" (include "causeway.meshAuthorities" (first .)) }}
{{- $all := list }}
{{- if and (has "reader" (rest .)) (include "causeway.hasMirror" (first .)) }}
  {{- $all = list (dict "kind" "configmap" "name" "causeway-mirrored-clusters") }}
{{- else if or (has "mirror" (rest .)) (and (has "reader" (rest .)) $values.clustermesh.config.enabled) }}
  {{- $all = list $authorities
    (dict "kind" "secret" "name" "causeway-remote-clusters")
    (dict "kind" "secret" "name" "clustermesh-apiserver-remote-cert" "optional" (not $values.clustermesh.apiserver.tls.auto.enabled))
  }}
{{- end }}
{{- if has "server" (rest .) }}
  {{- $all = concat $all (list $authorities
    (dict "kind" "secret" "name" "clustermesh-apiserver-server-cert")
    (dict "kind" "configmap" "name" "clustermesh-remote-users")
  ) }}
{{- end }}
{{- if include "causeway.storeAnnounces" (first .) }}
  {{- $all = append $all (dict "kind" "configmap" "name" "causeway-store-address") }}
{{- end }}
{{- uniq $all | toJson }}
{{- end }}

{{- define "causeway.meshFolder" }}{{ ternary "server" "mesh" (eq (last .) "server") }}{{ end }}

{{- define "causeway.meshFileArgs" }}
{{- $names := list }}
{{- range include "causeway.meshObjects" . | fromJsonArray }}
  {{- $names = append $names (printf "%s/%s/%s" .kind (first $).Release.Namespace .name) }}
{{- end }}
{{- if $names -}}
- --k8s-files={{ join "," $names }}
- --k8s-files-dir=/etc/causeway/{{ include "causeway.meshFolder" . }}
- --k8s-files-volumes=/etc/causeway/volumes
{{- end }}
{{- end }}

{{- define "causeway.meshMounts" -}}
- {name: {{ include "causeway.meshFolder" . }}, mountPath: /etc/causeway/{{ include "causeway.meshFolder" . }}}
- {name: {{ include "causeway.meshFolder" . }}, mountPath: /etc/causeway/announced, readOnly: true}
{{- range include "causeway.meshObjects" . | fromJsonArray }}
- {name: {{ replace "." "-" .name }}, mountPath: /etc/causeway/volumes/{{ .name }}, readOnly: true}
{{- end }}
{{- end }}

{{- define "causeway.meshVolumes" }}
{{- range rest . }}
- {name: {{ include "causeway.meshFolder" (list .) }}, emptyDir: {medium: Memory}}
{{- end }}
{{- range include "causeway.meshObjects" . | fromJsonArray }}
{{- if eq .kind "secret" }}
- {name: {{ .name }}, secret: {secretName: {{ .name }}, defaultMode: 256, optional: {{ .optional | default false }}}}
{{- else }}
- {name: {{ replace "." "-" .name }}, configMap: {name: {{ .name }}}}
{{- end }}
{{- end }}
{{- end }}

{{/* The rights to watch them, and no other object. */}}
{{- define "causeway.meshRules" }}
{{- range include "causeway.meshObjects" . | fromJsonArray }}
- {apiGroups: [""], resources: [{{ .kind }}s], resourceNames: [{{ .name }}], verbs: [list, watch]}
{{- end }}
{{- end }}
