{{- include "causeway.complete" . }}
{{- if and (not .Values.etcd.enabled) (eq .Values.store.tls.method "certmanager") }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "causeway.metadata" (list . "causeway-self-signed") | nindent 2 }}
spec: {selfSigned: {}}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "causeway.metadata" (list . "causeway-store-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: causeway-store-ca
  secretName: causeway-store-ca
  duration: 87600h
  privateKey: {algorithm: ECDSA, rotationPolicy: Never}
  issuerRef: {name: causeway-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: {{- include "causeway.metadata" (list . "causeway-store-ca") | nindent 2 }}
spec: {ca: {secretName: causeway-store-ca}}
{{- end }}
{{- range include "causeway.certificates" (list . "certmanager") | fromJsonArray }}
{{- $hosts := include "causeway.hosts" .hosts | fromJson }}
{{- $issuer := ternary $.Values.clustermesh.apiserver.tls.auto.certManagerIssuerRef (dict "name" .authority) (eq .authority "cilium-ca") }}
{{- if not $issuer }}{{ fail "the method certmanager needs clustermesh.apiserver.tls.auto.certManagerIssuerRef" }}{{ end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "causeway.metadata" (list $ .secret) | nindent 2 }}
spec:
  secretName: {{ .secret }}
  commonName: {{ quote .commonName }}
  dnsNames: {{ toJson $hosts.names }}
  ipAddresses: {{ toJson $hosts.ips }}
  {{- with .days }}
  duration: {{ mul . 24 }}h
  {{- end }}
  usages: [digital signature, {{ if .hosts }}server{{ else }}client{{ end }} auth]
  privateKey: {algorithm: ECDSA}
  issuerRef: {{ toJson $issuer }}
{{- end }}
