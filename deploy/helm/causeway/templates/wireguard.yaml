{{- include "causeway.complete" . }}
{{- $encryption := .Values.encryption }}
{{- $isWanted := and $encryption.enabled (eq $encryption.type "wireguard") $encryption.wireguard.userspaceFallback }}
{{- /* Helm deletes no object that it is to keep. So one that is no longer wanted first loses that annotation, and its pods. */}}
{{- $present := dig "metadata" "annotations" dict (lookup "apps/v1" "DaemonSet" .Release.Namespace "causeway-wireguard") }}
{{- $isKept := and (hasKey $present "helm.sh/resource-policy") (eq (get $present "meta.helm.sh/release-name") .Release.Name) }}
{{- if or $isWanted $isKept }}
{{- $placement := pick .Values "priorityClassName" "nodeSelector" "affinity" "tolerations" }}
{{- if not $isWanted }}{{ $_ := set $placement "nodeSelector" (dict "causeway/unused" "true") }}{{ end }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "causeway.metadata" (list . "causeway-wireguard" (dict "k8s-app" "causeway-wireguard")) | nindent 2 }}
  {{- /* It is a part of the datapath, which stays after an uninstall. */}}
  {{- if and $isWanted (not .Values.cni.uninstall) }}
  annotations: {helm.sh/resource-policy: keep}
  {{- end }}
spec:
  selector: {matchLabels: {k8s-app: causeway-wireguard}}
  # The node's pods are cut off while this pod is replaced.
  updateStrategy: {type: OnDelete}
  template:
    metadata:
      labels: {k8s-app: causeway-wireguard, app.kubernetes.io/part-of: causeway}
    spec:
      {{- include "causeway.scheduling" (list . $placement "system-node-critical") | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        {{- range list "wg0" "wg1" }}
        - name: {{ . }}
          {{- include "causeway.image" $ | nindent 10 }}
          command: [causeway, chart, wireguard, causeway_{{ . }}]
          {{- include "causeway.helperResources" (list $ $encryption.wireguard.resources) | nindent 10 }}
          securityContext:
            capabilities: {drop: [ALL], add: [NET_ADMIN]}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            seLinuxOptions: {{ toJson $.Values.securityContext.seLinuxOptions }}
          volumeMounts:
            - {name: tun, mountPath: /dev/net}
            - {name: sockets, mountPath: /var/run/wireguard}
        {{- end }}
      volumes:
        - {name: tun, hostPath: {path: /dev/net, type: DirectoryOrCreate}}
        - {name: sockets, hostPath: {path: /var/run/causeway/state/wireguard, type: DirectoryOrCreate}}
{{- end }}
