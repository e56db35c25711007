{{- include "causeway.complete" . }}
{{- /* A test compares these rights with the API server's audit log: each is used, and none is missing. */}}
{{- define "causeway.commonRules" -}}
- {apiGroups: [""], resources: [namespaces, nodes, services], verbs: [list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
- {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
- {apiGroups: [cilium.io], resources: [ciliumnetworkpolicies, ciliumclusterwidenetworkpolicies, ciliumlocalredirectpolicies], verbs: [list, watch]}
- {apiGroups: [multicluster.x-k8s.io], resources: [serviceimports], verbs: [list, watch]}
- {apiGroups: [""], resources: [events], verbs: [create]}
{{- if include "causeway.hasUserPerNode" . }}
{{ include "causeway.certificateRule" . }}
{{- end }}
{{- if include "causeway.usesEnvoyConfigs" . }}
- {apiGroups: [cilium.io], resources: [ciliumenvoyconfigs, ciliumclusterwideenvoyconfigs], verbs: [list, watch]}
{{- end }}
{{- end }}
{{ include "causeway.serviceAccount" (dict "root" . "name" "causeway") }}
---
{{ include "causeway.role" (dict "root" . "kind" "ClusterRole" "name" "causeway") }}
rules:
  {{- include "causeway.commonRules" . | nindent 2 }}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  - {apiGroups: [cilium.io], resources: [ciliumcidrgroups, ciliuml2announcementpolicies, ciliumegressgatewaypolicies], verbs: [list, watch]}
  - {apiGroups: [cilium.io], resources: [ciliumnodes], verbs: [list, watch, create, patch]}
  {{- if not .Values.disableEndpointCRD }}
  - {apiGroups: [cilium.io], resources: [ciliumendpoints], verbs: [list, watch, create, patch, delete]}
  {{- end }}
  {{- if eq .Values.ipam.mode "kubernetes" }}
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
  {{- end }}
  {{- with and .Values.bgpControlPlane.enabled .Values.bgpControlPlane }}
  - {apiGroups: [cilium.io], resources: [ciliumbgpnodeconfigs, ciliumbgppeerconfigs, ciliumbgpadvertisements, ciliumpodippools], verbs: [list, watch]}
  {{- if .statusReport.enabled }}
  - {apiGroups: [cilium.io], resources: [ciliumbgpnodeconfigs/status], verbs: [patch]}
  {{- end }}
  {{- end }}
  {{- if .Values.annotateK8sNode }}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  {{- end }}
{{- with include "causeway.meshRules" (list . "reader") }}
---
{{ include "causeway.role" (dict "root" $ "kind" "Role" "name" "causeway") }}
rules: {{- . | nindent 2 }}
{{- end }}
---
{{ include "causeway.serviceAccount" (dict "root" . "name" "causeway-operator") }}
---
{{ include "causeway.role" (dict "root" . "kind" "ClusterRole" "name" "causeway-operator") }}
rules:
  {{- include "causeway.commonRules" . | nindent 2 }}
  - {apiGroups: [cilium.io], resources: [ciliumnodes, ciliumpodippools, ciliumloadbalancerippools], verbs: [list, watch]}
  - {apiGroups: [""], resources: [services/status], verbs: [patch]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceexports], verbs: [list, watch]}
  - {apiGroups: [cilium.io], resources: [ciliumnetworkpolicies/status, ciliumclusterwidenetworkpolicies/status], verbs: [patch]}
  {{- if .Values.clustermesh.mcsapi.enabled }}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceimports], verbs: [create, update, delete]}
  - {apiGroups: [multicluster.x-k8s.io], resources: [serviceimports/status, serviceexports/status], verbs: [update]}
  - {apiGroups: [""], resources: [services], verbs: [create, update, delete]}
  {{- end }}
  {{- if or .Values.clustermesh.mcsapi.enabled .Values.clustermesh.enableEndpointSliceSynchronization }}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [create, update, delete]}
  {{- end }}
  {{- if include "causeway.usesEnvoyConfigs" . }}
  - {apiGroups: [cilium.io], resources: [ciliumenvoyconfigs/status, ciliumclusterwideenvoyconfigs/status], verbs: [patch]}
  {{- end }}
  {{- if or .Values.ingressController.enabled (eq .Values.loadBalancer.l7.backend "envoy") }}
  - {apiGroups: [cilium.io], resources: [ciliumenvoyconfigs], verbs: [create, patch, delete]}
  {{- end }}
  {{- if .Values.ingressController.enabled }}
  - {apiGroups: [networking.k8s.io], resources: [ingresses, ingressclasses], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [patch]}
  {{- end }}
  {{- if .Values.gatewayAPI.enabled }}
  {{- $kinds := list "gatewayclasses" "gateways" "listenersets" "httproutes" "grpcroutes" "tlsroutes" "tcproutes" "udproutes" "backendtlspolicies" }}
  - {apiGroups: [gateway.networking.k8s.io], resources: [{{ join ", " $kinds }}, referencegrants], verbs: [list, watch]}
  - {apiGroups: [gateway.networking.k8s.io], resources: [{{ join "/status, " $kinds }}/status], verbs: [update]}
  - {apiGroups: [cilium.io], resources: [ciliumgatewayclassconfigs], verbs: [list, watch]}
  - {apiGroups: [cilium.io], resources: [ciliumgatewayclassconfigs/status], verbs: [update]}
  - {apiGroups: [""], resources: [configmaps], verbs: [list, watch]}
  {{- end }}
  {{- if or .Values.ingressController.enabled .Values.gatewayAPI.enabled }}
  - {apiGroups: [cilium.io], resources: [ciliumclusterwideenvoyconfigs], verbs: [create, patch, delete]}
  - {apiGroups: [""], resources: [services], verbs: [create, patch, delete]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [create, patch, delete]}
  {{- end }}
  {{- if include "causeway.secretCopies" . | fromJson }}
  - {apiGroups: [""], resources: [secrets], verbs: [list, watch]}
  {{- end }}
  {{- with and .Values.bgpControlPlane.enabled .Values.bgpControlPlane }}
  - apiGroups: [cilium.io]
    resources: [ciliumbgpclusterconfigs, ciliumbgppeerconfigs, ciliumbgpadvertisements, ciliumbgpnodeconfigoverrides, ciliumbgppeeringpolicies]
    verbs: [list, watch]
  - {apiGroups: [cilium.io], resources: [ciliumbgpnodeconfigs], verbs: [list, watch, create, update, delete]}
  - {apiGroups: [cilium.io], resources: [ciliumbgpclusterconfigs/status, ciliumbgppeerconfigs/status, ciliumbgpadvertisements/status], verbs: [patch]}
  {{- if .statusReport.enabled }}
  - {apiGroups: [cilium.io], resources: [ciliumbgpclusterconfigs/status, ciliumbgppeerconfigs/status], verbs: [update]}
  {{- end }}
  {{- end }}
  {{- if .Values.operator.removeNodeTaints }}
  - {apiGroups: [""], resources: [nodes], verbs: [patch]}
  {{- end }}
  {{- if .Values.operator.setNodeNetworkStatus }}
  - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
  {{- end }}
  {{- if ne .Values.identityAllocationMode "kvstore" }}
  - {apiGroups: [cilium.io], resources: [ciliumidentities], verbs: [list, watch, create, delete]}
  {{- end }}
---
{{ include "causeway.role" (dict "root" . "kind" "Role" "name" "causeway-operator") }}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [causeway-operator], verbs: [get, update]}
  {{- include "causeway.meshRules" (list . "reader") | nindent 2 }}
