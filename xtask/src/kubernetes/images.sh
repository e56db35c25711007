# Makes the images that kubeadm and Kubernetes' tests ask for, of programs that this machine has.
set -euo pipefail
target=$1
bin=$target/kubernetes/bin peers=$target/peers images=$target/kubernetes/images
work=$(mktemp -d "$target/images.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
PATH=/usr/sbin:/usr/bin

# root NAME: a file system with the commands of busybox, and the C library.
root() {
  mkdir -p "$1"/{bin,etc,tmp,usr/local} && chmod 1777 "$1/tmp"
  ln -s ../bin "$1/usr/bin" && ln -s ../../bin "$1/usr/local/bin"
  cp /bin/busybox "$1/bin"
  for name in $(busybox --list | grep -vx busybox); do ln -s busybox "$1/bin/$name"; done
  echo 'root:x:0:0::/:/bin/sh' >"$1/etc/passwd"
  # Programs of Go may name the loader and no library, which ldd does not list.
  ldd /bin/true | grep -o '/[^ ]*' | xargs cp -L --parents -t "$1"
}

# add ROOT PROGRAM...: copies programs with their libraries.
add() {
  for program in "${@:2}"; do
    cp --remove-destination "$program" "$1/bin/$(basename "$program" .openbsd)"
    { ldd "$program" 2>/dev/null || true; } | { grep -o '/[^ ]*' || true; } | xargs -r cp -L --parents -t "$1"
  done
}

# images FOLDER ROOT CONFIG NAMES [CONFIG NAMES]...: an archive for `ctr images import`, whose images share one layer.
# NAMES are separated by blanks. One without a slash is below localhost.
images() {
  local archive=$images/$1/$2.tar digest name tags manifests=
  mkdir -p "$images/$1" && rm -f config-*.json
  tar -C "$2" --mtime=@0 --sort=name -cf layer.tar .
  digest=$(sha256sum <layer.tar | cut -c-64)
  while shift 2 && [ $# -gt 0 ]; do
    echo "{\"architecture\": \"amd64\", \"os\": \"linux\", \"config\": {\"Env\": [\"PATH=/bin\"], $1},
      \"rootfs\": {\"type\": \"layers\", \"diff_ids\": [\"sha256:$digest\"]}}" >config-$#.json
    tags=
    for name in $2; do
      [[ $name = */* ]] || name=localhost/$name
      tags+=,\"$name\"
    done
    manifests+=",{\"Config\": \"config-$#.json\", \"RepoTags\": [${tags#,}], \"Layers\": [\"layer.tar\"]}"
  done
  echo "[${manifests#,}]" >manifest.json
  tar -cf "$archive" layer.tar config-*.json manifest.json
}

# kubeadm's manifests name the program, so its four images can be one.
root control-plane
add control-plane "$bin"/kube-{apiserver,controller-manager,scheduler}
cp "$peers/etcd-3.6.16" control-plane/bin/etcd
names=$("$bin/kubeadm" config images list --kubernetes-version v1.34.3 --image-repository localhost)
images control-plane control-plane '"Cmd": ["sh"]' "$(grep -E '/(etcd|kube-(api|controller|scheduler))' <<<"$names")"

root proxy
add proxy "$bin/kube-proxy" /usr/sbin/{xtables-nft-multi,nft,conntrack}
cp -rL --parents /usr/lib/*/xtables /etc/protocols proxy
cp -L --parents /lib/*/libm.so.6 proxy
for name in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi "proxy/bin/$name"; done
images nodes proxy '"Cmd": ["sh"]' kube-proxy:v1.34.3

mkdir dns && cp "$peers/coredns" dns
images nodes dns '"Entrypoint": ["/coredns"]' coredns:v1.13.2

root small
images nodes small '"Cmd": ["sh"]' busybox:1.37.0-1

root large
add large /usr/bin/{bash,curl,dig,getent,ip,iperf,nc.openbsd,nslookup,socat,ss,wget} /usr/sbin/conntrack
cp "$peers"/{agnhost,coredns,regression-issue-74839,webhook} large
# The shell of busybox would take its own nc.
ln -sf bash large/bin/sh
# For the TLS ports of `agnhost porter`.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
  -keyout large/localhost.key -out large/localhost.crt 2>/dev/null
images nodes large \
  '"Entrypoint": ["/agnhost"], "Cmd": ["pause"]' agnhost:2.56 \
  '"Cmd": ["sh"]' 'jessie-dnsutils:1.7 alpine/socat:1.7.4.4 nicolaka/netshoot:v0.15' \
  '"Cmd": ["/agnhost", "test-webserver"]' 'nginx:1.14-4 httpd:2.4.38-4' \
  '"Entrypoint": ["/agnhost", "pause"]' pause:3.10.1 \
  '"Entrypoint": ["/regression-issue-74839"]' regression-issue-74839:1.2
