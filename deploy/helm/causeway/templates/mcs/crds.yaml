{{- include "causeway.complete" . }}
{{- /*
The kinds of the Multi-Cluster Services API. They are templates, so that an upgrade can add and renew them. A definition
that somebody else has installed is left alone. An uninstall keeps them: deleting one deletes all its objects.
*/}}
{{- $mcs := .Values.clustermesh.mcsapi }}
{{- if and $mcs.enabled $mcs.installCRDs }}
{{- range $kind, $short := dict "ServiceExport" (list "svcex" "svcexport") "ServiceImport" (list "svcim" "svcimport") }}
{{- $name := print (lower $kind) "s.multicluster.x-k8s.io" }}
{{- $existing := lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" $name }}
{{- $owner := list (dig "metadata" "annotations" "meta.helm.sh/release-namespace" "" $existing) (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing) }}
{{- if or (not $existing) (eq (join "/" $owner) (print $.Release.Namespace "/" $.Release.Name)) }}
{{- $version := get ($.Files.Get "files/mcs-kinds.yaml" | fromYaml) $kind }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ $name }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  group: multicluster.x-k8s.io
  scope: Namespaced
  names: {kind: {{ $kind }}, plural: {{ lower $kind }}s, singular: {{ lower $kind }}, shortNames: {{ toJson $short }}}
  versions:
    # CoreDNS reads the first version.
    - {{ merge (dict "name" "v1alpha1" "storage" false) $version | toJson }}
    - {{ merge (dict "name" "v1beta1" "storage" true) $version | toJson }}
{{- end }}
{{- end }}
{{- end }}
