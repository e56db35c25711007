{{- /* Roles cannot name fields, nor "the own node". These policies narrow the rights to what each process does with them. */}}
{{- include "causeway.complete" . }}

{{- /* Takes {root, account, name, group, resources, operations, rules}. Each rule is (list EXPRESSION MESSAGE). */}}
{{- define "causeway.admissionPolicy" }}
{{- $metadata := dict "name" .name "labels" (dict "app.kubernetes.io/part-of" "causeway") | toJson }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {{ $metadata }}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [{{ quote .group }}], apiVersions: ["*"], resources: {{ toJson .resources }}, operations: {{ toJson .operations }}}]
  matchConditions:
    - name: account
      expression: request.userInfo.username == 'system:serviceaccount:{{ .root.Release.Namespace }}:{{ .account }}'
  validations:
    {{- range .rules }}
    - {expression: {{ first . | quote }}, message: {{ last . | quote }}, reason: Forbidden}
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {{ $metadata }}
spec: {policyName: {{ .name }}, validationActions: [Deny]}
{{- end }}

{{- /* Takes (list PATH KEYS). An expression that a map of the object is as before, except for these keys. */}}
{{- define "causeway.isSameBut" }}
{{- $now := printf "dyn(object).?%s.orValue({})" (first . | replace "." ".?") }}
{{- $before := printf "dyn(oldObject).?%s.orValue({})" (first . | replace "." ".?") }}
{{- $keys := last . | toJson }}
{{- printf "%s.all(k, k in %s || (k in %s && %s[k] == %s[k])) && %s.all(k, k in %s || k in %s)" $now $keys $before $now $before $before $keys $now }}
{{- end }}

{{- /* Takes (list PATH FIELD VALUE). The same for a list, except for the items whose field has this value. */}}
{{- define "causeway.hasSameItemsBut" }}
{{- $others := printf ".?%s.orValue([]).filter(it, it.%s != %s)" (first . | replace "." ".?") (index . 1) (last . | toJson) }}
{{- printf "dyn(object)%s == dyn(oldObject)%s" $others $others }}
{{- end }}

{{- if .Values.admissionPolicies.enabled }}
{{- $ofNodes := dict "root" . "group" "" "resources" (list "nodes" "nodes/status") "operations" (list "UPDATE") }}
{{- $sameMetadata := include "causeway.isSameBut" (list "metadata" (list "managedFields")) }}
{{- $sameSpec := include "causeway.isSameBut" (list "spec" list) }}
{{- $sameStatus := include "causeway.isSameBut" (list "status" list) }}

{{- $taint := .Values.agentNotReadyTaintKey }}
{{- $onlyOpens := list
  $sameMetadata
  (include "causeway.isSameBut" (list "spec" (list "taints")))
  (include "causeway.hasSameItemsBut" (list "spec.taints" "key" $taint))
  "size(dyn(object).?spec.?taints.orValue([])) <= size(dyn(oldObject).?spec.?taints.orValue([]))"
  (include "causeway.isSameBut" (list "status" (list "conditions")))
  (include "causeway.hasSameItemsBut" (list "status.conditions" "type" "NetworkUnavailable"))
}}
{{- $rule := list (join " && " $onlyOpens) (printf "the operator may only remove the taint %s, and set the condition NetworkUnavailable" $taint) }}
{{- include "causeway.admissionPolicy" (merge (dict "account" "causeway-operator" "name" "causeway-operator-nodes" "rules" (list $rule)) $ofNodes) }}

{{- /* A token that belongs to no pod is of an administrator's making. */}}
{{- $ownNode := list
  "request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([object.metadata.name]) == [object.metadata.name]"
  "an agent may only change the objects of its own node"
}}
{{- $ofCiliumNodes := dict "root" . "group" "cilium.io" "resources" (list "ciliumnodes") "operations" (list "CREATE" "UPDATE") }}
{{- include "causeway.admissionPolicy" (merge (dict "account" "causeway" "name" "causeway-agent-cilium-nodes" "rules" (list $ownNode)) $ofCiliumNodes) }}
{{- if .Values.annotateK8sNode }}
  {{- $onlyAnnotates := list (include "causeway.isSameBut" (list "metadata" (list "managedFields" "annotations"))) $sameSpec $sameStatus }}
  {{- $rules := list $ownNode (list (join " && " $onlyAnnotates) "an agent may only annotate its Node") }}
  {{- include "causeway.admissionPolicy" (merge (dict "account" "causeway" "name" "causeway-agent-nodes" "rules" $rules) $ofNodes) }}
{{- end }}

{{- if include "causeway.storeAnnounces" . }}
  {{- $onlyLabels := list
    (include "causeway.isSameBut" (list "metadata" (list "managedFields" "labels")))
    (include "causeway.isSameBut" (list "metadata.labels" (list "causeway/store" "causeway/store-learner")))
    $sameSpec
  }}
  {{- $rules := list (list (join " && " $onlyLabels) "the placer may only change the labels of the store") }}
  {{- include "causeway.admissionPolicy" (merge (dict "account" "causeway-store-placer" "name" "causeway-placer-nodes" "rules" $rules) $ofNodes) }}
  {{- $rules = list (list "request.name.startsWith('causeway-store-')" "the placer may only evict and schedule pods of the store") }}
  {{- $ofPods := dict "root" . "group" "" "resources" (list "pods/eviction" "pods/binding" "pods/status") "operations" (list "CREATE" "UPDATE") }}
  {{- include "causeway.admissionPolicy" (merge (dict "account" "causeway-store-placer" "name" "causeway-placer-evictions" "rules" $rules) $ofPods) }}
{{- end }}
{{- end }}
