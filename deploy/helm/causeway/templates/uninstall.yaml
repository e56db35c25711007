{{- include "causeway.complete" . }}
{{- /* Programs, maps and the CNI files outlive an agent, so that it can restart under traffic. These hooks remove them. */}}
{{- /* `helm template | kubectl apply` creates hooks beside the agents, so the cleaner does nothing while the release exists. */}}
{{- if and .Values.store.uninstall (not .Values.cni.uninstall) }}
  {{- fail "store.uninstall needs cni.uninstall=true: the hook that cleans the nodes deletes the store's data" }}
{{- end }}
{{- if .Values.cni.uninstall }}
{{- $cni := .Values.cni }}
{{- $hook := dict "helm.sh/hook" "post-delete" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
{{- /* Helm keeps the certificates. The mesh's authority stays even now, because other clusters trust it. */}}
{{- /* Hubble's own authority is left over once the cluster has joined a mesh. */}}
{{- $secrets := list "causeway-hubble-ca" }}
{{- range $method := list "helm" "cronJob" }}
  {{- range include "causeway.certificates" (list $ $method) | fromJsonArray }}{{ $secrets = concat $secrets (list .secret .authority) }}{{ end }}
{{- end }}
{{- $secrets = without (uniq $secrets) "cilium-ca" }}
{{ include "causeway.serviceAccount" (dict "root" . "name" "causeway-uninstall" "annotations" $hook) }}
---
{{ include "causeway.role" (dict "root" . "kind" "Role" "name" "causeway-uninstall" "annotations" $hook) }}
rules:
  - {apiGroups: [apps], resources: [daemonsets], resourceNames: [causeway, causeway-uninstall], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [causeway-config], verbs: [get]}
  - {apiGroups: [""], resources: [events], verbs: [create]}
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ toJson $secrets }}, verbs: [delete]}
  {{- if .Values.store.uninstall }}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [causeway-operator], verbs: [delete]}
---
{{ include "causeway.role" (dict "root" . "kind" "ClusterRole" "name" "causeway-uninstall" "annotations" $hook) }}
rules: [{apiGroups: [""], resources: [nodes], verbs: [list, patch]}]
  {{- end }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "causeway.metadata" (list . "causeway-uninstall") | nindent 2 }}
  annotations: {{ toJson $hook }}
spec:
  selector: {matchLabels: {k8s-app: causeway-uninstall}}
  template:
    metadata:
      labels: {k8s-app: causeway-uninstall}
    spec:
      {{- include "causeway.scheduling" (list . .Values "system-node-critical") | nindent 6 }}
      serviceAccountName: causeway-uninstall
      initContainers:
        - name: clean
          {{- include "causeway.image" . | nindent 10 }}
          command: [causeway, chart, clean-node]
          args:
            - --unless-installed-in={{ .Release.Namespace }}
            - --socket-path=/host/run/causeway/causeway.sock
            {{- if $cni.install }}
            - --cni-conf=/host/cni-conf/05-causeway.conflist
            - --cni-bin-dir=/host/cni-bin
            - --cni-bin-dir=/host/usr-lib/cni
            {{- end }}
            - --bpf-root=/sys/fs/bpf/causeway
            - --state-dir=/host/run/causeway
            - --state-dir=/host/lib/causeway
            {{- if .Values.store.uninstall }}
            - --state-dir=/host/lib/causeway-store
            {{- end }}
          env: {{- include "causeway.apiServerEnv" . | nindent 12 }}
          securityContext: {privileged: true}
          {{- include "causeway.helperResources" (list . .Values.jobResources) | nindent 10 }}
          volumeMounts:
            - {name: cni-conf, mountPath: /host/cni-conf}
            - {name: cni-bin, mountPath: /host/cni-bin}
            - {name: usr-lib, mountPath: /host/usr-lib}
            - {name: run, mountPath: /host/run, mountPropagation: HostToContainer}
            - {name: lib, mountPath: /host/lib, mountPropagation: HostToContainer}
            - {name: bpf, mountPath: /sys/fs/bpf, mountPropagation: Bidirectional}
      containers:
        - name: done
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, chart, pause]
          {{- include "causeway.helperResources" (list . .Values.jobResources) | nindent 10 }}
      volumes:
        - {name: cni-conf, hostPath: {path: {{ quote $cni.confPath }}}}
        - {name: cni-bin, hostPath: {path: {{ quote $cni.binPath }}}}
        - {name: usr-lib, hostPath: {path: /usr/lib}}
        - {name: run, hostPath: {path: /var/run}}
        - {name: lib, hostPath: {path: /var/lib}}
        - {name: bpf, hostPath: {path: {{ quote .Values.bpf.root }}}}
---
# Helm waits for Jobs, but not for DaemonSets.
apiVersion: batch/v1
kind: Job
metadata: {{- include "causeway.metadata" (list . "causeway-uninstall") | nindent 2 }}
  annotations: {{ merge (dict "helm.sh/hook-weight" "1") $hook | toJson }}
spec:
  template:
    spec:
      {{- include "causeway.scheduling" (list . .Values.operator "system-cluster-critical") | nindent 6 }}
      {{- include "causeway.nonRoot" . | nindent 6 }}
      serviceAccountName: causeway-uninstall
      restartPolicy: OnFailure
      containers:
        - name: wait
          {{- include "causeway.unprivileged" . | nindent 10 }}
          command: [causeway, chart, wait-for-nodes, {{ quote .Release.Namespace }}, causeway-uninstall]
          args:
            {{- if .Values.store.uninstall }}
            - --remove-traces
            {{- end }}
            {{- range $secrets }}
            - --delete-secret={{ . }}
            {{- end }}
          {{- include "causeway.helperResources" (list . .Values.jobResources) | nindent 10 }}
          env: {{- include "causeway.apiServerEnv" . | nindent 12 }}
{{- end }}
