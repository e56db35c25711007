{{/* What the agent's container may do. */}}

{{/* For devices, routes and programs; answers of the DNS proxy; network namespaces. */}}
{{- define "causeway.neededCapabilities" }}NET_ADMIN, NET_RAW, SYS_ADMIN{{ end }}

{{/* Takes a list of capabilities, and prints the first needed one that it lacks. */}}
{{- define "causeway.lackingCapability" }}
{{- $lacking := list }}
{{- range include "causeway.neededCapabilities" . | splitList ", " }}
  {{- if not (or (has . $) (has "ALL" $)) }}{{ $lacking = append $lacking . }}{{ end }}
{{- end }}
{{- first $lacking | default "" }}
{{- end }}

{{/* As a JSON list. */}}
{{- define "causeway.capabilities" }}
{{- $given := .Values.securityContext.capabilities.ciliumAgent }}
{{- $needed := include "causeway.neededCapabilities" . }}
{{- with and $given (include "causeway.lackingCapability" $given) }}
  {{- fail (printf "securityContext.capabilities.ciliumAgent lacks %s: the agent needs %s" . $needed) }}
{{- end }}
{{- /* Buffers for packet events; a directory of network configurations that belongs to another user. */}}
{{- $default := concat (splitList ", " $needed) (list "IPC_LOCK" "DAC_OVERRIDE") }}
{{- if not $given }}
  {{- /* Before Linux 5.11, maps count against a limit that the agent must raise. */}}
  {{- range (lookup "v1" "Node" "" "").items }}
    {{- if hasPrefix "5.10." (dig "status" "nodeInfo" "kernelVersion" "" .) }}{{ $default = append $default "SYS_RESOURCE" | uniq }}{{ end }}
  {{- end }}
{{- end }}
{{- $given | default $default | toJson }}
{{- end }}

{{- define "causeway.agentSecurity" }}
{{- if .Values.securityContext.privileged -}}
securityContext: {privileged: true}
{{- else -}}
securityContext:
  capabilities: {drop: [ALL], add: {{ include "causeway.capabilities" . }}}
  seLinuxOptions: {{ toJson .Values.securityContext.seLinuxOptions }}
  # The runtimes' profiles forbid mounts and writes to sysctls.
  appArmorProfile: {type: Unconfined}
  seccompProfile: {type: Unconfined}
{{- end }}
{{- end }}

{{/* Takes (list $ TYPE VOLUME). Only a privileged container may mount for the host. */}}
{{- define "causeway.mountContainer" -}}
- name: mount-{{ last . }}
  {{- include "causeway.image" (first .) | nindent 2 }}
  command: [causeway, chart, mount, {{ index . 1 }}, /host/{{ last . }}]
  resources: {{ toJson (first .).Values.initResources }}
  securityContext: {privileged: true}
  volumeMounts: [{name: {{ last . }}, mountPath: /host/{{ last . }}, mountPropagation: Bidirectional}]
{{- end }}
