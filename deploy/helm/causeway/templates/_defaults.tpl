{{/* An installation keeps the defaults of its release: docs/upgrade.md. */}}

{{/* Sets `defaultsOf`, and the values that follow from it. */}}
{{- define "causeway.applyDefaultsOf" }}
{{- if not (hasKey .Values "valuesLeftOut") }}
  {{- $_ := set .Values "valuesLeftOut" list }}
  {{- $_ = set .Values "defaultsOf" (.Values.defaultsOf | default (include "causeway.runningDefaults" .)) }}
  {{- range $path, $row := .Files.Get "files/defaults-of.yaml" | fromYaml }}
    {{- $keys := splitList "." $path }}
    {{- $section := $.Values.AsMap }}
    {{- range initial $keys }}{{ $section = get $section . }}{{ end }}
    {{- if and (hasKey $row "before") (kindIs "invalid" (index $section (last $keys))) }}
      {{- $isNew := semverCompare (print ">=" $row.since) $.Values.defaultsOf }}
      {{- range $row.askedBy }}{{ if include "causeway.isOn" (list $ .) }}{{ $isNew = true }}{{ end }}{{ end }}
      {{- $_ := set $section (last $keys) (ternary $row.default $row.before $isNew) }}
    {{- end }}
  {{- end }}
  {{- if eq .Values.defaultsOf "0.2.0" }}{{ include "causeway.leaveOutAsRelease020" . }}{{ end }}
{{- end }}
{{- end }}

{{/*
Those of the release in the cluster. The agents have them too, because an upgrade can fail between the two objects. Before 0.4.0
neither said, but no value takes this argument from the agents of 0.3.0. Its options tell less well: an empty one is left out.
*/}}
{{- define "causeway.runningDefaults" }}
{{- $options := lookup "v1" "ConfigMap" .Release.Namespace "causeway-config" | dig "data" dict }}
{{- $agents := dict }}
{{- if $options }}{{ $agents = lookup "apps/v1" "DaemonSet" .Release.Namespace "causeway" }}{{ end }}
{{- $named := get $options "defaults-of" | default (dig "metadata" "annotations" "causeway/defaults-of" "" $agents) }}
{{- if $named }}
  {{- ternary $named .Chart.AppVersion (semverCompare (print "<=" .Chart.AppVersion) $named) }}
{{- else if $agents }}
  {{- dig "spec" "template" "spec" "containers" list $agents | toJson | contains "--allow-cluster-change" | ternary "0.3.0" "0.2.0" }}
{{- else if and $options (lt (len (pick $options "cni-exclusive" "external-envoy-proxy" "policy-deny-response")) 3) }}
  {{- "0.2.0" }}
{{- else }}
  {{- "0.3.0" }}
{{- end }}
{{- end }}

{{/* The host of a listener that serves at every address of its node. */}}
{{- define "causeway.anyAddress" }}
{{- ternary "0.0.0.0" "[::]" (eq .Values.defaultsOf "0.2.0") }}
{{- end }}

{{/* Takes (list $ PATH). */}}
{{- define "causeway.isOn" }}
{{- $value := (first .).Values.AsMap }}
{{- range splitList "." (last .) }}
  {{- if kindIs "map" $value }}{{ $value = get $value . }}{{ else }}{{ $value = "" }}{{ end }}
{{- end }}
{{- if and $value (ne (toString $value) "disabled") }}true{{ end }}
{{- end }}

{{/* Release 0.2.0 did not read these values. Where they would now fail the rendering or change the pod range, they stay unread. */}}
{{- define "causeway.leaveOutAsRelease020" }}
{{- $values := .Values }}
{{- $left := list }}
{{- if and $values.image.useDigest (not $values.image.digest) }}
  {{- $_ := set $values.image "useDigest" false }}
  {{- $left = append $left "image.useDigest" }}
{{- end }}
{{- $capabilities := $values.securityContext.capabilities.ciliumAgent }}
{{- if and $capabilities (include "causeway.lackingCapability" $capabilities) }}
  {{- $_ := set $values.securityContext.capabilities "ciliumAgent" list }}
  {{- $left = append $left "securityContext.capabilities.ciliumAgent" }}
{{- end }}
{{- if not (or $values.ipv4.enabled $values.ipv6.enabled) }}
  {{- $_ := set $values.ipv4 "enabled" true }}
  {{- $left = append $left "ipv4.enabled" }}
{{- end }}
{{- range regexSplit "[\\s,]+" (join "," $values.k8s.apiServerURLs) -1 | compact }}
  {{- if not (regexMatch "^https?://[^/]" .) }}
    {{- $_ := set $values.k8s "apiServerURLs" "" }}
    {{- $left = append $left "k8s.apiServerURLs" }}
  {{- end }}
{{- end }}
{{- $mcs := $values.clustermesh.mcsapi }}
{{- if and $mcs.corednsAutoConfigure.enabled (not $mcs.enabled) }}
  {{- $_ := set $mcs.corednsAutoConfigure "enabled" false }}
  {{- $left = append $left "clustermesh.mcsapi.corednsAutoConfigure" }}
{{- end }}
{{- $pools := $values.ipam.operator.autoCreateCiliumPodIPPools }}
{{- $kept := ternary (omit $pools "default") dict (eq $values.ipam.mode "multi-pool") }}
{{- range $name, $_ := $pools }}
  {{- if not (hasKey $kept $name) }}{{ $left = append $left (print "ipam.operator.autoCreateCiliumPodIPPools." $name) }}{{ end }}
{{- end }}
{{- $_ := set $values.ipam.operator "autoCreateCiliumPodIPPools" $kept }}
{{- $_ = set $values "valuesLeftOut" (uniq $left) }}
{{- end }}
