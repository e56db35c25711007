#!/usr/bin/env bash
# guest.sh KERNEL SCRIPT [ROOT]: boots the kernel that is unpacked in a folder, and runs a script there.
#
# The guest sees this machine's files, and what it writes stays in its memory. Its two virtio cards lead only to each other.
# With ROOT it is an arm64 machine, and sees the files of that folder instead.
# With CLOCK=instructions it has one core, on which four instructions take a nanosecond of the guest's time. Rates and time
# limits then mean what they do on a small real machine, however long the emulation takes.
set -euo pipefail
tree=$1 script=$2 root=${3:-/}
if [ "$root" = / ]; then
    # QEMU 7.2 corrupts the flags in cmpxchg16b, which Linux 6.12 uses for every allocation.
    machine=(qemu-system-x86_64 -cpu 'Westmere,-cx16') console=ttyS0
else
    machine=(qemu-system-aarch64 -M virt -cpu cortex-a72) console=ttyAMA0
fi
# At random addresses the emulator translates a program anew for each start, which then takes six times as long.
options="console=$console loglevel=3 panic=-1 mitigations=off norandmaps"
case ${CLOCK:-real} in
    real) machine+=(-accel 'tcg,thread=multi' -smp 2) ;;
    # QEMU counts at most one instruction in a nanosecond, so the kernel is told of a faster counter.
    instructions) machine+=(-accel 'tcg,thread=single' -smp 1 -icount shift=0) options+=' tsc_early_khz=4000000 tsc=reliable' ;;
    *) echo "CLOCK is $CLOCK, but must be real or instructions" >&2; exit 2 ;;
esac
work=$(mktemp -d)
trap 'kill "${files:-}" 2>/dev/null || true; rm -rf "$work"' EXIT

modules=$(find "$tree" -maxdepth 4 -type d -path '*/lib/modules/*' -print -quit)
[ -e "$modules/modules.dep" ] || busybox depmod -b "${modules%/lib/modules/*}" "${modules##*/}"
mkdir -p "$work"/root/{bin,proc,host,upper,new,modules,lib/modules}
cp "$root/bin/busybox" "$work/root/bin/"
number=10
for name in virtio virtio_ring virtio_pci_modern_dev virtio_pci_legacy_dev virtio_pci fuse virtiofs overlay; do
    file=$(find "$modules" -name "$name.ko*" -print -quit)
    number=$((number + 1))
    case $file in
        *.xz) busybox xzcat "$file" >"$work/root/modules/$number.ko" ;;
        ?*) cp "$file" "$work/root/modules/$number.ko" ;;
    esac
done
printf '%s\n' "$script" >"$work/root/script"
cat >"$work/root/init" <<INIT
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc
# Kernels differ in which of the first two needs the other, so what fails is tried once more.
for module in /modules/* /modules/*; do [ ! -e \$module ] || ! insmod \$module || rm \$module; done
mount -t virtiofs -o ro host /host
mount -t tmpfs upper /upper
mkdir /upper/files /upper/work
mount -t overlay -o lowerdir=/host,upperdir=/upper/files,workdir=/upper/work root /new
mkdir -p /new/lib/modules /new/dev /new/sys /new/proc /new/run /new/tmp
mount --bind '/host/$(realpath --relative-to="$root" "${modules%/*}")' /new/lib/modules
cp /script /new/guest-script
ln -s /bin/busybox /new/modprobe
echo /modprobe >/proc/sys/kernel/modprobe
mount -t devtmpfs dev /new/dev
mount -t sysfs sys /new/sys
mount -t cgroup2 cgroup /new/sys/fs/cgroup
mount -t bpf bpf /new/sys/fs/bpf
mount -t proc proc /new/proc
mount -t tmpfs run /new/run
ip link set lo up
echo "kernel: \$(uname -r)"
exec switch_root /new /bin/busybox sh -c 'ln -s /proc/self/fd /dev/fd; /modprobe -q tun; export PATH="$PATH"; busybox sh /guest-script; echo "guest ends with \$?"; busybox poweroff -f'
INIT
chmod +x "$work/root/init"
(cd "$work/root" && find . | busybox cpio -o -H newc 2>/dev/null) >"$work/initrd"

/usr/lib/qemu/virtiofsd --socket-path="$work/files" -o source="$root",cache=always,sandbox=chroot,log_level=err --rlimit-nofile=0 &
files=$!
until [ -S "$work/files" ]; do kill -0 $files; sleep 0.1; done
cable='ip link add cable up type bridge'
for tap in tap0 tap1; do
    cable+="; ip tuntap add $tap mode tap; ip link set $tap up master cable"
    machine+=(-netdev "tap,id=$tap,ifname=$tap,script=no,downscript=no" -device "virtio-net-pci,netdev=$tap,romfile=")
done
unshare --net sh -ec "$cable"'; exec "$@"' sh "${machine[@]}" -m 6G -nographic -no-reboot \
    -object memory-backend-memfd,id=memory,size=6G,share=on -numa node,memdev=memory \
    -chardev socket,id=files,path="$work/files" -device vhost-user-fs-pci,chardev=files,tag=host \
    -kernel "$tree"/boot/vmlinuz-* -initrd "$work/initrd" -append "$options" </dev/null |
    tee "$work/console"
grep -q 'guest ends with 0' "$work/console"
