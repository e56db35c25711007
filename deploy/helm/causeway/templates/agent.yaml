{{- include "causeway.complete" . }}
{{- $cni := .Values.cni }}
{{- $cgroup := ternary "/sys/fs/cgroup" .Values.cgroup.hostRoot (eq .Values.cgroup.hostRoot "/run/cilium/cgroupv2") }}
{{- $mountsCgroup := and (eq (toString .Values.cgroup.autoMount.enabled) "true") (not (hasPrefix "/sys/fs/cgroup" $cgroup)) }}
{{- /* Debian's containerd looks in /usr/lib/cni. A volume of that path would fail where it is missing and /usr is read-only. */}}
{{- $debian := and $cni.install (eq $cni.binPath "/opt/cni/bin") }}
{{- $hubble := include "causeway.hubble" . | fromJson }}
{{- $ofHubble := include "causeway.hubbleAgentVolumes" . | fromJson }}
{{- $ipsec := and .Values.encryption.enabled (eq .Values.encryption.type "ipsec") .Values.encryption.ipsec }}
{{- $wireguard := and .Values.encryption.enabled (eq .Values.encryption.type "wireguard") }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "causeway.metadata" (list . "causeway") | nindent 2 }}
  annotations:
    causeway/defaults-of: {{ quote .Values.defaultsOf }}
    {{- /* Tells `causeway` that Argo CD or kubectl has taken over from a release that Helm still remembers. */}}
    causeway/rendered: {{ include "causeway.isOffline" . | empty | ternary "online" "offline" }}
spec:
  selector: {matchLabels: {k8s-app: causeway}}
  updateStrategy: {{ toJson .Values.updateStrategy }}
  template:
    metadata: {{- include "causeway.podMetadata" (list . "causeway" .Values) | nindent 6 }}
    spec:
      {{- include "causeway.scheduling" (list . .Values "system-node-critical") | nindent 6 }}
      serviceAccountName: causeway
      initContainers:
        {{- if .Values.bpf.autoMount.enabled }}
        {{- include "causeway.mountContainer" (list . "bpf" "bpf") | nindent 8 }}
        {{- end }}
        {{- if $mountsCgroup }}
        {{- include "causeway.mountContainer" (list . "cgroup2" "cgroup") | nindent 8 }}
        {{- end }}
      {{- if $cni.install }}
        - name: install-cni
          {{- include "causeway.image" . | nindent 10 }}
          command: [causeway-cni, --install, /host/cni-bin{{ if $debian }}, /host/usr-lib/cni{{ end }}]
          resources: {{ toJson .Values.initResources }}
          # The directory may belong to another user, or have an SELinux label of the host.
          securityContext: {capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}, seLinuxOptions: {type: spc_t, level: s0}}
          volumeMounts: [{name: cni-bin, mountPath: /host/cni-bin}{{ if $debian }}, {name: usr-lib, mountPath: /host/usr-lib}{{ end }}]
      {{- end }}
      {{- if include "causeway.hasUserPerNode" . }}
        {{- include "causeway.storeUserContainer" (list . true) | nindent 8 }}
      {{- end }}
      containers:
        - name: agent
          {{- include "causeway.image" . | nindent 10 }}
          command: [causeway, agent]
          args:
            - --config-dir=/etc/causeway/config
            - --cgroup-root=/host/cgroup
            - --remount-sysctls
            - --ip-masq-agent-config-path=/etc/causeway/ip-masq-agent/config
            - --node-ips=$(NODE_IPS)
            # Kubernetes has decided which machine is this node. A dead one must not keep the name until its lease ends.
            - --take-over
            - --allow-cluster-change
            {{- if and $cni.install (or $cni.configMap (not $cni.customConf)) }}
            - --read-cni-conf=/etc/causeway/cni/{{ $cni.configMapKey }}
            - --write-cni-conf-when-ready=/host/cni-conf/05-causeway.conflist
            {{- end }}
            {{- include "causeway.meshFileArgs" (list . "reader") | nindent 12 }}
            {{- include "causeway.items" .Values.extraArgs | nindent 12 }}
          env:
            - {name: K8S_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            # Those of the host. Unlike status.hostIPs, this is empty and no error while the Node has no address.
            - {name: NODE_IPS, valueFrom: {fieldRef: {fieldPath: status.podIPs}}}
            {{- if contains "$(NODE_IP)" (toJson (list .Values.extraArgs .Values.extraEnv)) }}
            - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- end }}
            # For `causeway kvstore` and `causeway node remove` in this container.
            - {name: CAUSEWAY_KVSTORE_OPT, value: {{ get .Values.extraConfig "kvstore-opt" | default "etcd.config=/etc/causeway/store/client.yaml" | quote }}}
            {{- with and .Values.hubble.enabled .Values.hubble.socketPath }}
            - {name: HUBBLE_SERVER, value: {{ print "unix://" . | quote }}}
            {{- end }}
            {{- include "causeway.apiServerEnv" . | nindent 12 }}
            {{- include "causeway.items" .Values.extraEnv | nindent 12 }}
          ports:
            {{- if .Values.prometheus.enabled }}
            - {name: metrics, containerPort: {{ .Values.prometheus.port }}}
            {{- end }}
            {{- with $hubble.metricsPort }}
            - {name: hubble-metrics, containerPort: {{ . }}}
            {{- end }}
          {{- include "causeway.probes" .Values.healthPort | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          {{- include "causeway.agentSecurity" . | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /etc/causeway/config, readOnly: true}
            - {name: cni, mountPath: /etc/causeway/cni, readOnly: true}
            - {name: cni-conf, mountPath: /host/cni-conf}
            - {name: run, mountPath: /var/run/causeway}
            - {name: lib, mountPath: /var/lib/causeway}
            - {name: bpf, mountPath: /sys/fs/bpf, mountPropagation: {{ ternary "Bidirectional" "None" (and .Values.securityContext.privileged .Values.bpf.autoMount.enabled) }}}
            - {name: netns, mountPath: /var/run/netns, mountPropagation: HostToContainer}
            - {name: cgroup, mountPath: /host/cgroup}
            - {name: ip-masq-agent, mountPath: /etc/causeway/ip-masq-agent, readOnly: true}
            {{- if $wireguard }}
            # For wireguard-go, on a kernel without WireGuard.
            - {name: tun, mountPath: /dev/net}
            {{- end }}
            {{- with $ipsec }}
            - {name: ipsec, mountPath: {{ quote .mountPath }}, readOnly: true}
            {{- end }}
            {{- include "causeway.storeMount" . | nindent 12 }}
            {{- include "causeway.meshMounts" (list . "reader") | nindent 12 }}
            {{- include "causeway.items" $ofHubble.mounts | nindent 12 }}
            {{- include "causeway.items" .Values.extraVolumeMounts | nindent 12 }}
      volumes:
        - {name: config, configMap: {name: causeway-config}}
        - {name: cni, configMap: {name: {{ $cni.configMap | default "causeway-cni" | quote }}}}
        - {name: cni-bin, hostPath: {path: {{ quote $cni.binPath }}, type: DirectoryOrCreate}}
        {{- if $debian }}
        - {name: usr-lib, hostPath: {path: /usr/lib}}
        {{- end }}
        - {name: cni-conf, hostPath: {path: {{ quote $cni.confPath }}, type: DirectoryOrCreate}}
        - {name: run, hostPath: {path: /var/run/causeway, type: DirectoryOrCreate}}
        - {name: lib, hostPath: {path: /var/lib/causeway, type: DirectoryOrCreate}}
        - {name: bpf, hostPath: {path: {{ quote .Values.bpf.root }}, type: DirectoryOrCreate}}
        - {name: netns, hostPath: {path: /var/run/netns, type: DirectoryOrCreate}}
        - {name: cgroup, hostPath: {path: {{ quote $cgroup }}{{ if $mountsCgroup }}, type: DirectoryOrCreate{{ end }}}}
        - {name: ip-masq-agent, configMap: {name: ip-masq-agent, optional: true}}
        {{- if $wireguard }}
        - {name: tun, hostPath: {path: /dev/net, type: DirectoryOrCreate}}
        {{- end }}
        {{- with $ipsec }}
        - {name: ipsec, secret: {secretName: {{ quote .secretName }}, defaultMode: 256}}
        {{- end }}
        {{- include "causeway.agentStoreVolume" . | nindent 8 }}
        {{- include "causeway.meshVolumes" (list . "reader") | nindent 8 }}
        {{- include "causeway.items" $ofHubble.volumes | nindent 8 }}
        {{- include "causeway.items" .Values.extraVolumes | nindent 8 }}
