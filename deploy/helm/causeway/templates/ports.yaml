{{- /* Has no objects. It stops a rendering in which two processes need the same port of a node. */}}
{{- include "causeway.complete" . }}
{{- $_ := include "causeway.portClashes" . }}
