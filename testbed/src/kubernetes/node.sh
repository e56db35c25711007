# The first process of a Kubernetes node: it sets up the node's own file systems, then runs containerd and the kubelet.
set -eu
name=$1 address=$2 home=$3 target=$4 kubeconfig=$5
export PATH="$target/peers:$target/kubernetes/bin:/usr/sbin:/usr/bin:/sbin:/bin"
hostname "$name"
cd "$home"

for folder in etc opt; do
  mkdir "$folder" "$folder.work"
  mount -t overlay overlay -o "lowerdir=/$folder,upperdir=$home/$folder,workdir=$home/$folder.work" "/$folder"
done
# A small disk, which a scenario can fill. The files of the runtime are elsewhere.
mount -t tmpfs -o size=512m,mode=755 tmpfs /var/lib
for folder in /etc/cni /opt/cni /var/log /var/lib/cni /var/lib/containerd /var/lib/kubelet; do
  mkdir -p "$folder" "root$folder"
  mount --bind "root$folder" "$folder"
done
mount -t tmpfs -o mode=755 tmpfs /run
# A sysfs with this namespace's devices, and the machine's cgroups.
mkdir /run/cgroup
mount --rbind /sys/fs/cgroup /run/cgroup
mount -t sysfs sysfs /sys
mount --move /run/cgroup /sys/fs/cgroup
mount -t bpf bpf /sys/fs/bpf
# The kubelet sets these, and they would count for the whole machine.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
  copy=/run/$(basename $setting)
  cat /proc/sys/$setting >"$copy"
  mount --bind "$copy" /proc/sys/$setting
done
mount --make-rshared /
mkdir -p /etc/cni/net.d /opt/cni/bin static-pods
cp "$target/kubernetes/lib/cni/portmap" /opt/cni/bin

cat >containerd.toml <<END
version = 3
imports = []
[plugins."io.containerd.cri.v1.images".pinned_images]
sandbox = "localhost/busybox:1"
[plugins."io.containerd.cri.v1.runtime"]
# Root may lack CAP_SYS_RESOURCE.
restrict_oom_score_adj = true
END
containerd --config containerd.toml >containerd.log 2>&1 &
until ctr version >/dev/null 2>&1; do sleep 0.2; done
for image in "$target"/kubernetes/images/*.tar; do
  ctr --namespace k8s.io images import "$image" >/dev/null
done

cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
registerWithTaints: [{key: node.cilium.io/agent-not-ready, value: "true", effect: NoExecute}]
staticPodPath: $home/static-pods
volumePluginDir: /var/lib/kubelet/volume-plugins
resolvConf: ""
# All nodes share the machine's cgroups, memory and disk.
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
evictionHard: {memory.available: 50Mi}
imageGCHighThresholdPercent: 100
END
kubelet --config kubelet.yaml --kubeconfig "$kubeconfig" --node-ip "$address" >kubelet.log 2>&1 &
wait $!
