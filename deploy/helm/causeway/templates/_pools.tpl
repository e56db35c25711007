{{/* The ranges of pods, where the operator hands them out. */}}

{{/* The IPv4 addresses and ranges that Services and nodes have, as a JSON list. Without a cluster: those of kubeadm and k3s. */}}
{{- define "causeway.takenRanges" }}
{{- $taken := list }}
{{- if .Capabilities.APIVersions.Has "networking.k8s.io/v1/ServiceCIDR" }}
  {{- range (lookup "networking.k8s.io/v1" "ServiceCIDR" "" "").items }}{{ $taken = concat $taken .spec.cidrs }}{{ end }}
{{- end }}
{{- if not $taken }}
  {{- /* Before Kubernetes 1.33, only the first address of the range is known. */}}
  {{- $first := lookup "v1" "Service" "default" "kubernetes" | dig "spec" "clusterIP" "" }}
  {{- $taken = get (dict "" (list "10.96.0.0/12" "10.43.0.0/16") "10.96.0.1" (list "10.96.0.0/12")) $first | default (list $first) }}
{{- end }}
{{- range (lookup "v1" "Node" "" "").items }}
  {{- range dig "status" "addresses" list . }}{{ $taken = append $taken .address }}{{ end }}
{{- end }}
{{- $ipv4 := list }}
{{- range $taken }}{{ if regexMatch "^([0-9]+[.]){3}[0-9]+(/[0-9]+)?$" . }}{{ $ipv4 = append $ipv4 . }}{{ end }}{{ end }}
{{- toJson $ipv4 }}
{{- end }}

{{/* Takes (list N RANGES). Prints one of the ranges that overlaps 10.N.0.0/16. */}}
{{- define "causeway.overlap" }}
{{- $found := "" }}
{{- range last . }}
  {{- $parts := regexSplit "[./]" (print . "/32") -1 }}
  {{- /* The range has this many blocks of /16. */}}
  {{- $blocks := 1 }}
  {{- range until (int (max 0 (sub 16 (atoi (index $parts 4))))) }}{{ $blocks = mul $blocks 2 }}{{ end }}
  {{- $block := add (mul (atoi (index $parts 0)) 256) (atoi (index $parts 1)) }}
  {{- if eq (div $block $blocks) (div (add 2560 (first $)) $blocks) }}{{ $found = . }}{{ end }}
{{- end }}
{{- $found }}
{{- end }}

{{/* The IPv4 pool of a new installation. */}}
{{- define "causeway.newPool" }}
{{- $id := int .Values.cluster.id }}
{{- $fix := "set ipam.operator.clusterPoolIPv4PodCIDRList" }}
{{- if gt $id 255 }}{{ fail (print "a cluster.id above 255 has no default range: " $fix) }}{{ end }}
{{- $taken := include "causeway.takenRanges" . | fromJsonArray }}
{{- /* Release 0.2.0 did not look, and its pods have the range. */}}
{{- with and (ne .Values.defaultsOf "0.2.0") (include "causeway.overlap" (list $id $taken)) }}
  {{- $problem := printf "the default range of pods, 10.%d.0.0/16, overlaps %s" $id . }}
  {{- /* Without a cluster it is unknown whether pods have the range already. */}}
  {{- if include "causeway.isOffline" $ }}
    {{- fail (printf "%s, where Services usually are: %s; to that range if the cluster already runs with it" $problem $fix) }}
  {{- end }}
  {{- $id = mod (add $id 128) 256 }}
  {{- if include "causeway.overlap" (list $id $taken) }}{{ fail (printf "%s of Services or nodes: %s" $problem $fix) }}{{ end }}
{{- end }}
{{- printf "10.%d.0.0/16" $id }}
{{- end }}

{{/* The operator's options for its default pool, as JSON. Nodes keep their ranges, so a running cluster keeps its pool. */}}
{{- define "causeway.poolOptions" }}
{{- $pool := .Values.ipam.operator }}
{{- $options := dict }}
{{- if not (or .Values.ipv4.enabled .Values.ipv6.enabled) }}{{ fail "ipv4.enabled=false needs ipv6.enabled=true: pods need an address" }}{{ end }}
{{- if and $pool.autoCreateCiliumPodIPPools (ne .Values.ipam.mode "multi-pool") }}
  {{- fail "ipam.operator.autoCreateCiliumPodIPPools needs ipam.mode=multi-pool" }}
{{- end }}
{{- if and (ne .Values.ipam.mode "kubernetes") (not (hasKey $pool.autoCreateCiliumPodIPPools "default")) }}
  {{- $running := lookup "v1" "ConfigMap" .Release.Namespace "causeway-config" | dig "data" dict }}
  {{- if .Values.ipv4.enabled }}
    {{- $name := "cluster-pool-ipv4-cidr" }}
    {{- $_ := set $options $name (or (get .Values.extraConfig $name) (join "," $pool.clusterPoolIPv4PodCIDRList) (get $running $name) (include "causeway.newPool" .)) }}
    {{- $_ = set $options "cluster-pool-ipv4-mask-size" $pool.clusterPoolIPv4MaskSize }}
  {{- end }}
  {{- if .Values.ipv6.enabled }}
    {{- $name := "cluster-pool-ipv6-cidr" }}
    {{- $_ := set $options $name (or (join "," $pool.clusterPoolIPv6PodCIDRList) (get $running $name) (printf "fd00:%d::/104" (int .Values.cluster.id))) }}
    {{- $_ = set $options "cluster-pool-ipv6-mask-size" $pool.clusterPoolIPv6MaskSize }}
  {{- end }}
{{- end }}
{{- toJson $options }}
{{- end }}
