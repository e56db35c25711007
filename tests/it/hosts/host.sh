#!/bin/sh
# The first process of a host: host.sh NAME FOLDER. It runs in mount, PID, UTS and network namespaces of its own, gives
# the host a root file system whose changes nobody else sees, and stays until it is killed.
set -e
name=$1 folder=$2 here=$(dirname "$0")

mount --make-rprivate /
mount -t tmpfs tmpfs "$folder"
mkdir "$folder/changes" "$folder/work" "$folder/root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$folder/changes,workdir=$folder/work" "$folder/root"
cp "$here/systemctl" "$here/journalctl" "$folder/root/usr/local/bin/"

cd "$folder/root"
# Or each installation would index all manual pages of the machine.
rm -f var/lib/man-db/auto-update
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t bpf bpf sys/fs/bpf
mount --rbind /dev dev
for own in run tmp var/log; do mount -t tmpfs tmpfs $own; done
# That systemd runs is told from this folder.
mkdir -p run/systemd/system run/lock run/before
# All hosts share /mnt, where their home directories lie: `scp FILE HOST:` is a copy.
shared=$(dirname "$folder")
mkdir "$shared/$name.home"
mount --bind "$shared" mnt
mount --bind "$shared/$name.home" root
printf '#!/bin/sh\nexec cp "$1" "/mnt/${2%%:*}.home/"\n' > usr/local/bin/scp
chmod +x usr/local/bin/scp
pivot_root . run/before
umount -l /run/before
hostname "$name"
echo "$name" > /etc/hostname
printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$name" > /etc/hosts
ip link set lo up
touch "/mnt/$name.up"
exec sleep infinity
