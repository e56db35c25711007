# Makes the images that kubeadm and Kubernetes' tests ask for, of programs that this machine has.
set -euo pipefail
target=$1
bin=$target/kubernetes/bin peers=$target/peers images=$target/kubernetes/images
work=$(mktemp -d "$target/images.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
PATH=/usr/sbin:/usr/bin

# root NAME: a file system with the commands of busybox.
root() {
  mkdir -p "$1"/{bin,etc,tmp,usr/local} && chmod 1777 "$1/tmp"
  ln -s ../bin "$1/usr/bin" && ln -s ../../bin "$1/usr/local/bin"
  cp /bin/busybox "$1/bin"
  for name in $(busybox --list | grep -vx busybox); do ln -s busybox "$1/bin/$name"; done
  echo 'root:x:0:0::/:/bin/sh' >"$1/etc/passwd"
}

# add ROOT PROGRAM...: copies programs with their libraries.
add() {
  for program in "${@:2}"; do
    cp --remove-destination "$program" "$1/bin/$(basename "$program" .openbsd)"
    { ldd "$program" 2>/dev/null || true; } | { grep -o '/[^ ]*' || true; } | xargs -r cp -L --parents -t "$1"
  done
}

# image FOLDER ROOT CONFIG NAME...: an archive for `ctr images import`.
image() {
  tar -C "$2" --mtime=@0 --sort=name -cf layer.tar .
  local digest tags
  digest=$(sha256sum <layer.tar | cut -c-64) tags=$(printf '"localhost/%s",' "${@:4}")
  echo "{\"architecture\": \"amd64\", \"os\": \"linux\", \"config\": {\"Env\": [\"PATH=/bin\"], $3},
    \"rootfs\": {\"type\": \"layers\", \"diff_ids\": [\"sha256:$digest\"]}}" >config.json
  echo "[{\"Config\": \"config.json\", \"RepoTags\": [${tags%,}], \"Layers\": [\"layer.tar\"]}]" >manifest.json
  mkdir -p "$images/$1"
  tar -cf "$images/$1/${4%:*}.tar" layer.tar config.json manifest.json
}

# kubeadm's manifests name the program, so its four images can be one.
root control-plane
add control-plane "$bin"/kube-{apiserver,controller-manager,scheduler}
cp "$peers/etcd-3.6.16" control-plane/bin/etcd
mapfile -t names < <("$bin/kubeadm" config images list --kubernetes-version v1.34.3 --image-repository localhost | cut -d/ -f2)
mapfile -t tags < <(printf '%s\n' "${names[@]}" | grep -E '^(etcd|kube-(api|controller|scheduler))')
image control-plane control-plane '"Cmd": ["sh"]' "${tags[@]}"

root proxy
add proxy "$bin/kube-proxy" /usr/sbin/{xtables-nft-multi,nft,conntrack}
cp -rL --parents /usr/lib/*/xtables /etc/protocols proxy
cp -L --parents /lib/*/libm.so.6 proxy
for name in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi "proxy/bin/$name"; done
image nodes proxy '"Cmd": ["sh"]' kube-proxy:v1.34.3

mkdir dns && cp "$peers/coredns" dns
image nodes dns '"Entrypoint": ["/coredns"]' "$(printf '%s\n' "${names[@]}" | grep ^coredns)"

root small
image nodes small '"Cmd": ["sh"]' busybox:1.37.0-1

root large
add large /usr/bin/{bash,curl,dig,getent,ip,iperf,nc.openbsd,ss,wget} /usr/sbin/conntrack
cp "$peers"/{agnhost,regression-issue-74839,webhook} large
# The shell of busybox would take its own nc.
ln -sf bash large/bin/sh
# For the TLS ports of `agnhost porter`.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
  -keyout large/localhost.key -out large/localhost.crt 2>/dev/null
image nodes large '"Entrypoint": ["/agnhost"], "Cmd": ["pause"]' agnhost:2.56
image nodes large '"Cmd": ["sh"]' jessie-dnsutils:1.7
image nodes large '"Cmd": ["/agnhost", "test-webserver"]' nginx:1.14-4 httpd:2.4.38-4
image nodes large '"Entrypoint": ["/agnhost", "pause"]' pause:3.10.1
image nodes large '"Entrypoint": ["/regression-issue-74839"]' regression-issue-74839:1.2
