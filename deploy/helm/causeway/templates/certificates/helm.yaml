{{- include "causeway.complete" . }}
{{- /* An upgrade keeps what is in the cluster. A certificate is issued again only if its request or its authority has changed. */}}
{{- /* Helm deletes none: the revision that it goes to may need them without listing them. */}}
{{- $days := 3650 }}
{{- $authorities := dict }}
{{- $ours := list }}
{{- $ofCertManager := list }}
{{- /* What a hook needs to replace a Secret, and to mark it so that the next upgrade adopts it. */}}
{{- $adopted := dict "app.kubernetes.io/managed-by" "Helm" }}
{{- $earlyHook := dict
  "helm.sh/hook" "pre-install,pre-upgrade"
  "helm.sh/hook-delete-policy" "before-hook-creation"
  "helm.sh/resource-policy" "keep"
  "meta.helm.sh/release-name" .Release.Name
  "meta.helm.sh/release-namespace" .Release.Namespace
}}
{{- /* cert-manager writes a Secret again until the upgrade has removed its Certificate. */}}
{{- $lateHook := merge (dict "helm.sh/hook" "pre-install,post-upgrade") $earlyHook }}
{{- /* With certificates for Hubble in the values, and no mesh, the authority has nothing to sign. */}}
{{- $isOnlyTrusted := not (or .Values.tls.ca.key .Values.hubble.tls.auto.enabled (include "causeway.isMeshed" .)) }}
{{- if and .Values.tls.ca.cert (not $isOnlyTrusted) }}
  {{- $_ := set $authorities "cilium-ca" (buildCustomCert .Values.tls.ca.cert (required "tls.ca.cert needs tls.ca.key" .Values.tls.ca.key)) }}
  {{- $ours = list "cilium-ca" }}
{{- end }}
{{- range include "causeway.certificates" (list . "helm") | fromJsonArray }}
{{- if not (hasKey $authorities .authority) }}
  {{- $secret := lookup "v1" "Secret" $.Release.Namespace .authority }}
  {{- if $secret }}
    {{- $stem := ternary "tls" "ca" (not (empty (include "causeway.isOfCertManager" $secret))) }}
    {{- $_ := set $authorities .authority (buildCustomCert (get $secret.data (print $stem ".crt")) (get $secret.data (print $stem ".key"))) }}
  {{- else if has .authority (list "causeway-hubble-ca" "causeway-store-peer-ca") }}
    {{- /* Most renderings make these, and an RSA key takes as long as all the rest. */}}
    {{- $_ := set $authorities .authority (genCAWithKey .authority $days (genPrivateKey "ecdsa")) }}
  {{- else }}
    {{- $_ := set $authorities .authority (genCA .authority $days) }}
  {{- end }}
  {{- /* A Secret that somebody else has created is used, and stays theirs. */}}
  {{- if and (include "causeway.isOfCertManager" $secret) (ne .authority "cilium-ca") }}
    {{- $ofCertManager = append $ofCertManager .authority }}
    {{- $ours = append $ours .authority }}
  {{- else if or (not $secret) (include "causeway.isOfRelease" (list $ $secret)) }}
    {{- $ours = append $ours .authority }}
  {{- end }}
{{- end }}
{{- $authority := get $authorities .authority }}
{{- $request := print .commonName " " (join "," .hosts) }}
{{- $old := lookup "v1" "Secret" $.Release.Namespace .secret }}
{{- $labels := dict "causeway/issued-by" "helm" }}
{{- $annotations := dict "causeway/issued-for" $request "helm.sh/resource-policy" "keep" }}
{{- $issuedFor := dig "metadata" "annotations" "causeway/issued-for" "" $old }}
{{- /* Helm refuses a Secret of another release, of an earlier Job, or of cert-manager. */}}
{{- $isOfCertManager := include "causeway.isOfCertManager" $old }}
{{- $isTakenOver := or $isOfCertManager (and $issuedFor (not (include "causeway.isOfRelease" (list $ $old)))) }}
{{- if $isTakenOver }}
  {{- $_ := merge $labels $adopted }}
  {{- $_ := merge $annotations (ternary $earlyHook $lateHook (empty $isOfCertManager)) }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata: {{- include "causeway.metadata" (list $ .secret $labels) | nindent 2 }}
  annotations: {{ toJson $annotations }}
{{- if and (not $isTakenOver) (eq $issuedFor $request) (eq (dig "data" "ca.crt" "" $old) (b64enc $authority.Cert)) }}
data: {{ toJson $old.data }}
{{- else }}
{{- $hosts := include "causeway.hosts" .hosts | fromJson }}
{{- $new := genSignedCertWithKey .commonName $hosts.ips $hosts.names $days $authority (genPrivateKey "ecdsa") }}
data:
  ca.crt: {{ b64enc $authority.Cert }}
  {{- /* During a rotation the authority has a chain, by which peers of its predecessor accept the certificate. */}}
  tls.crt: {{ print $new.Cert (ternary $authority.Cert "" (gt (len (splitList "BEGIN" $authority.Cert)) 2)) | b64enc }}
  tls.key: {{ b64enc $new.Key }}
{{- end }}
{{- end }}
{{- range $ours }}
---
apiVersion: v1
kind: Secret
{{- if eq . "cilium-ca" }}
metadata: {{- include "causeway.metadata" (list $ .) | nindent 2 }}
  # Other clusters trust this authority, so no prune removes it either.
  annotations: {{ include "causeway.kept" $ }}
{{- else if has . $ofCertManager }}
metadata: {{- include "causeway.metadata" (list $ . (merge (dict "causeway/issued-by" "helm") $adopted)) | nindent 2 }}
  annotations: {{ toJson $lateHook }}
{{- else }}
metadata: {{- include "causeway.metadata" (list $ . (dict "causeway/issued-by" "helm")) | nindent 2 }}
  annotations: {helm.sh/resource-policy: keep}
{{- end }}
data:
  ca.crt: {{ b64enc (get $authorities .).Cert }}
  ca.key: {{ b64enc (get $authorities .).Key }}
{{- end }}
{{- /* It stays in the release whoever issues certificates now, because 0.2.0 has not told Helm to keep it. */}}
{{- $present := lookup "v1" "Secret" .Release.Namespace "cilium-ca" }}
{{- if and (include "causeway.isOfRelease" (list . $present)) (not (has "cilium-ca" $ours)) }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "causeway.metadata" (list . "cilium-ca") | nindent 2 }}
  annotations: {{ include "causeway.kept" . }}
data: {{ pick $present.data "ca.crt" "ca.key" | toJson }}
{{- end }}
