# The first process of a Kubernetes node: it sets up the node's own file systems, then runs containerd and the kubelet.
# Without a kubeconfig, the kubelet waits for kubeadm to configure it.
set -eu
name=$1 address=$2 home=$3 target=$4 kubeconfig=$5
export PATH="$target/peers:$target/kubernetes/bin:/usr/sbin:/usr/bin:/sbin:/bin"
cd "$home"

# The node has cgroups of its own, so that whatever it attaches to its root cgroup does not reach the machine's.
if [ ! -e cgroups ]; then
  grep -E '^[^ ]+ /sys/fs/cgroup[^ ]* cgroup2? ' /proc/mounts >hierarchies
  while read -r _ folder type _; do
    if [ "$type" = cgroup2 ]; then line='^0::'; else line="[:=]$(basename "$folder"):"; fi
    parent=$folder$(grep -E "$line" /proc/self/cgroup | cut -d: -f3)
    # In version 2, a cgroup with processes cannot give controllers to its children.
    if [ "$type" = cgroup2 ] && [ "$parent" != "$folder/" ]; then parent=$(dirname "$parent"); fi
    own=$parent/$(basename "$home")
    echo "$own" >>cgroups
    # A run that was killed leaves it. The kernel refuses to remove one that has processes.
    [ ! -d "$own" ] || find "$own" -depth -type d -exec rmdir {} +
    mkdir "$own"
    for file in cpuset.cpus cpuset.mems; do
      if [ "$type" = cgroup ] && [ -e "$own/$file" ]; then cat "$parent/$file" >"$own/$file"; fi
    done
    echo 0 >"$own/cgroup.procs"
  done <hierarchies
  exec unshare --cgroup sh "$0" "$@"
fi

hostname "$name"
for folder in etc opt usr; do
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
mount -t sysfs sysfs /sys
mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
while read -r _ folder type options _; do
  mkdir -p "$folder"
  mount -t "$type" -o "$options" "$type" "$folder"
done <hierarchies
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  mkdir /sys/fs/cgroup/init
  echo 0 >/sys/fs/cgroup/init/cgroup.procs
fi
mount -t bpf bpf /sys/fs/bpf
# The kubelet sets these, and they would count for the whole machine.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
  copy=/run/$(basename $setting)
  cat /proc/sys/$setting >"$copy"
  mount --bind "$copy" /proc/sys/$setting
done
mount --make-rshared /
mkdir -p /etc/cni/net.d /opt/cni/bin static-pods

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

if [ -z "$kubeconfig" ]; then
  # What kubeadm's unit for systemd does.
  touch ready
  while sleep 0.5; do
    [ -e /var/lib/kubelet/config.yaml ] && [ -e /var/lib/kubelet/kubeadm-flags.env ] || continue
    . /var/lib/kubelet/kubeadm-flags.env
    kubelet --bootstrap-kubeconfig /etc/kubernetes/bootstrap-kubelet.conf --kubeconfig /etc/kubernetes/kubelet.conf \
      --config /var/lib/kubelet/config.yaml --node-ip "$address" $KUBELET_KUBEADM_ARGS >>kubelet.log 2>&1 || true
  done
fi

cp "$target/kubernetes/lib/cni/portmap" /opt/cni/bin
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
registerWithTaints: [{key: node.cilium.io/agent-not-ready, value: "true", effect: NoExecute}]
staticPodPath: $home/static-pods
volumePluginDir: /var/lib/kubelet/volume-plugins
resolvConf: ""
# All nodes share the machine's memory and disk.
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
evictionHard: {memory.available: 50Mi}
imageGCHighThresholdPercent: 100
END
kubelet --config kubelet.yaml --kubeconfig "$kubeconfig" --node-ip "$address" >kubelet.log 2>&1 &
wait $!
