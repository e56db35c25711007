{{/* What Hubble adds to the agents. */}}

{{/* {port, metricsPort} as JSON. There is no metricsPort without metrics. */}}
{{- define "causeway.hubble" }}
{{- $hubble := .Values.hubble }}
{{- $found := dict "port" (regexFind "[0-9]+$" $hubble.listenAddress) }}
{{- if and $hubble.enabled (or $hubble.metrics.enabled $hubble.metrics.dynamic.enabled) }}
  {{- $port := int $hubble.metrics.port }}
  {{- /* The API server has the ports of its node, and had this one before there was Hubble. The next one is the relay's. */}}
  {{- with .Values.clustermesh }}
    {{- if and .useAPIServer .apiserver.metrics.enabled (eq $port (int .apiserver.metrics.port)) }}{{ $port = add $port 2 }}{{ end }}
  {{- end }}
  {{- $_ := set $found "metricsPort" (toString $port) }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{/* Their options, as a JSON object. */}}
{{- define "causeway.hubbleOptions" }}
{{- $hubble := .Values.hubble }}
{{- $options := dict }}
{{- if $hubble.enabled }}
  {{- $options = dict
    "enable-hubble" true
    "hubble-socket-path" $hubble.socketPath
    "hubble-listen-address" $hubble.listenAddress
    "hubble-disable-tls" (not $hubble.tls.enabled)
    "hubble-allow-clusters" (join "," $hubble.allowClusters)
    "hubble-prefer-ipv6" (or $hubble.preferIpv6 "")
    "hubble-event-buffer-capacity" $hubble.eventBufferCapacity
    "hubble-event-queue-size" $hubble.eventQueueSize
    "hubble-lost-event-send-interval" $hubble.lostEventSendInterval
    "hubble-network-policy-correlation-enabled" $hubble.networkPolicyCorrelation.enabled
  }}
  {{- $more := list }}
  {{- if $hubble.tls.enabled }}
    {{- $others := ternary ",/etc/causeway/hubble/authorities" "" (not (empty $hubble.allowClusters)) }}
    {{- $more = append $more (dict
      "hubble-tls-cert-file" "/etc/causeway/hubble/tls/tls.crt"
      "hubble-tls-key-file" "/etc/causeway/hubble/tls/tls.key"
      "hubble-tls-client-ca-files" (print "/etc/causeway/hubble/tls/ca.crt" $others)
    ) }}
  {{- end }}
  {{- with (include "causeway.hubble" . | fromJson).metricsPort }}
    {{- $metrics := $hubble.metrics }}
    {{- $more = append $more (dict
      "hubble-metrics-server" (print ":" .)
      "hubble-metrics" (join " " ($metrics.enabled | default list))
      "hubble-dynamic-metrics-config-path" (ternary "/etc/causeway/hubble/metrics/dynamic-metrics.yaml" "" $metrics.dynamic.enabled)
    ) }}
    {{- if $metrics.tls.enabled }}
      {{- $mtls := $metrics.tls.server.mtls }}
      {{- $more = append $more (dict
        "hubble-metrics-server-enable-tls" true
        "hubble-metrics-server-tls-cert-file" "/etc/causeway/hubble/metrics-tls/tls.crt"
        "hubble-metrics-server-tls-key-file" "/etc/causeway/hubble/metrics-tls/tls.key"
        "hubble-metrics-server-tls-client-ca-files" (ternary (print "/etc/causeway/hubble/metrics-readers/" $mtls.key) "" $mtls.enabled)
      ) }}
    {{- end }}
  {{- end }}
  {{- with and $hubble.redact.enabled $hubble.redact.http }}
    {{- $more = append $more (dict
      "hubble-redact-enabled" true
      "hubble-redact-http-urlquery" .urlQuery
      "hubble-redact-http-headers-allow" (join "," .headers.allow)
      "hubble-redact-http-headers-deny" (join "," .headers.deny)
    ) }}
  {{- end }}
  {{- if $hubble.export.static.enabled }}
    {{- $static := mergeOverwrite (deepCopy $hubble.export.static) (include "causeway.hubbleOfAllExporters" . | fromJson) }}
    {{- $more = append $more (dict
      "hubble-export-file-path" $static.filePath
      "hubble-export-file-max-size-mb" $static.fileMaxSizeMb
      "hubble-export-file-max-backups" $static.fileMaxBackups
      "hubble-export-file-compress" $static.fileCompress
      "hubble-export-aggregation-interval" $static.aggregationInterval
      "hubble-export-fieldmask" (join "," $static.fieldMask)
      "hubble-export-fieldaggregate" (join "," $static.fieldAggregate)
      "hubble-export-allowlist" (join " " $static.allowList)
      "hubble-export-denylist" (join " " $static.denyList)
    ) }}
  {{- end }}
  {{- if $hubble.export.dynamic.enabled }}
    {{- $more = append $more (dict "hubble-flowlogs-config-path" "/etc/causeway/hubble/exporters/flowlogs.yaml") }}
  {{- end }}
  {{- range $more }}{{ range $name, $value := . }}{{ $_ := set $options $name $value }}{{ end }}{{ end }}
{{- end }}
{{- toJson $options }}
{{- end }}

{{/* The older values that hold for every exporter, as a JSON object. */}}
{{- define "causeway.hubbleOfAllExporters" }}
{{- $found := dict }}
{{- range $name, $value := omit .Values.hubble.export "static" "dynamic" }}
  {{- if and (not (kindIs "invalid" $value)) (hasKey $.Values.hubble.export.static $name) }}{{ $_ := set $found $name $value }}{{ end }}
{{- end }}
{{- toJson $found }}
{{- end }}

{{/* {volumes, mounts} as JSON. All objects are optional: the node's network must not wait for Hubble. */}}
{{- define "causeway.hubbleAgentVolumes" }}
{{- $hubble := .Values.hubble }}
{{- $certificates := include "causeway.hubbleCertificates" . | fromJson }}
{{- $secrets := dict }}
{{- $maps := dict }}
{{- with $certificates.server }}
  {{- $_ := set $secrets "tls" .secret }}
  {{- if $hubble.allowClusters }}{{ $_ := set $maps "authorities" (include "causeway.meshAuthorities" $) }}{{ end }}
{{- end }}
{{- with $certificates.metrics }}
  {{- $_ := set $secrets "metrics-tls" .secret }}
  {{- with $hubble.metrics.tls.server.mtls }}{{ if .enabled }}
    {{- $_ := set (ternary $secrets $maps .useSecret) "metrics-readers" (required "hubble.metrics.tls.server.mtls needs a name" .name) }}
  {{- end }}{{ end }}
{{- end }}
{{- range $folder, $dynamic := dict "metrics" $hubble.metrics.dynamic "exporters" $hubble.export.dynamic }}
  {{- if and $hubble.enabled .enabled }}{{ $_ := set $maps $folder .config.configMapName }}{{ end }}
{{- end }}
{{- $volumes := list }}
{{- $mounts := list }}
{{- range $folder, $name := merge (dict) $secrets $maps }}
  {{- $secret := dict "secret" (dict "secretName" $name "defaultMode" 256 "optional" true) }}
  {{- $source := ternary $secret (dict "configMap" (dict "name" $name "optional" true)) (hasKey $secrets $folder) }}
  {{- $volumes = append $volumes (set $source "name" (print "hubble-" $folder)) }}
  {{- $mounts = append $mounts (dict "name" (print "hubble-" $folder) "mountPath" (print "/etc/causeway/hubble/" $folder) "readOnly" true) }}
{{- end }}
{{- /* Collectors of logs and other readers look for the files where Cilium has them. */}}
{{- $isWanted := or $hubble.export.static.enabled $hubble.export.dynamic.enabled (hasPrefix "/var/run/cilium/" $hubble.socketPath) }}
{{- if and $hubble.enabled $isWanted (not (contains "\"/var/run/cilium\"" (toJson .Values.extraVolumeMounts))) }}
  {{- $volumes = append $volumes (dict "name" "hubble-run" "hostPath" (dict "path" "/var/run/cilium" "type" "DirectoryOrCreate")) }}
  {{- $mounts = append $mounts (dict "name" "hubble-run" "mountPath" "/var/run/cilium") }}
{{- end }}
{{- dict "volumes" $volumes "mounts" $mounts | toJson }}
{{- end }}
