#!/usr/bin/env bash
# Builds an initrd whose Linux runs fio on each virtio disk in turns, prints "RESULT job serial IOPS" for each run, and powers off.
#
#   guest-disks.sh FILE      prints the path of the kernel
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
kernel=$(printf '%s\n' /boot/vmlinuz-*-cloud-* | sort -V | head -n 1)
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

mkdir "$root"/{bin,dev,modules,proc,sys}
cp /bin/busybox "$(command -v fio)" "$root/bin"
ldd "$root/bin/fio" | grep -o '/[^ ]*' | xargs cp --parents --dereference -t "$root"
modprobe --set-version "${kernel##*/vmlinuz-}" --show-depends --all virtio_pci virtio_blk | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' |
  nl -v 100 | while read -r number module; do xz -dcf "$module" >"$root/modules/$number"; done

cat >"$root/init" <<'INIT'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
for module in /modules/*; do insmod "$module"; done
run() {
  for disk in /sys/block/vd*; do
    echo "RESULT $1 $(cat "$disk/serial") $(fio --name=a --filename="/dev/${disk##*/}" --direct=1 --ioengine=libaio --thread \
      --time_based --runtime="$seconds" --end_fsync=1 --group_reporting --minimal $2 | cut -d ';' -f 49)"
  done
}
run warm-up '--rw=randwrite --bs=4k --iodepth=8'
for _ in $(seq "$rounds"); do
  run 8k-flush '--rw=write --bs=8k --fdatasync=1'
  run 4k-qd1 '--rw=randwrite --bs=4k'
  run 4k-2x16 '--rw=randwrite --bs=4k --iodepth=16 --numjobs=2'
  run 1m-write '--rw=write --bs=1m --iodepth=4'
done
poweroff -f
INIT
chmod +x "$root/init"
(cd "$root" && find . | cpio --quiet --create --format newc) >"$1"
echo "$kernel"
