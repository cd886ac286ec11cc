#!/usr/bin/env bash
# Prints the path of a disk that resembles Debian's cloud image, with PostgreSQL and nginx. It boots with a BIOS and with UEFI, needs
# 512 MiB of memory, and has no login until cloud-init gives the user `debian` a key.
#
# The first call builds it from Debian's packages into ~/.cache/colo-operator/debian-guest, and needs root.
set -euo pipefail
cd "$(dirname "$0")"
PATH=$PATH:/usr/sbin:/sbin
umask 022
readonly cache=${XDG_CACHE_HOME:-$HOME/.cache}/colo-operator/debian-guest
readonly image=$cache/debian.qcow2 boot_mib=63 root_mib=1471

# The kernel for clouds has no drivers for AHCI and the watchdog. The guest agent sets the time with hwclock from util-linux-extra.
readonly packages="linux-image-amd64 busybox-static systemd-boot-efi systemd-sysv udev dbus iproute2 sudo openssh-server cloud-init
  cloud-guest-utils fdisk e2fsprogs qemu-guest-agent util-linux-extra postgresql nginx-light"

digest() { sha256sum | cut -c1-16; }

unpack_packages() {
  local archive mirror
  archive=$cache/packages-$(digest <<<"$packages").tar
  if [[ ! -f $archive ]]; then
    mirror=$(../debian-mirror.sh)
    INITRD=No TMPDIR=$work mmdebstrap --variant=apt --include="$packages" \
      --dpkgopt='path-exclude=/usr/share/'{doc,locale}'/*' \
      --dpkgopt='path-exclude=/lib/modules/*/kernel/'{sound,drivers/{gpu/drm/{amd,i915,nouveau,radeon},infiniband,media,net/{ethernet,wireless}}}'/*' \
      bookworm "$work/packages.tar" "deb $mirror bookworm main"
    rm -f "$cache"/packages-*.tar
    mv "$work/packages.tar" "$archive"
  fi
  mkdir "$root"
  tar -xf "$archive" -C "$root" --numeric-owner
}

configure() {
  cp cloud.cfg "$root/etc/cloud/cloud.cfg.d/99-guest.cfg"
  echo '/dev/vda2 / ext4 defaults,discard 0 0' >"$root/etc/fstab"
  echo debian >"$root/etc/hostname"
  echo 'HostKey /etc/ssh/ssh_host_ed25519_key' >"$root/etc/ssh/sshd_config.d/host-key.conf"
  printf '%s\n' 'shared_buffers = 32MB' 'ssl = off' 'jit = off' >"$root/etc/postgresql/15/main/conf.d/small.conf"
  rm -f "$root"/etc/ssh/ssh_host_* "$root"/etc/{resolv.conf,update-motd.d/*,systemd/system/timers.target.wants/*} "$root/var/lib/dbus/machine-id"
  : >"$root/etc/machine-id"
  chroot "$root" systemctl --quiet enable systemd-networkd
  chroot "$root" systemctl --quiet mask e2scrub_reap.service systemd-pstore.service
}

# The initramfs only mounts the root. Debian's starts udev, which takes many seconds in an emulator.
make_initramfs() {
  local module number=10
  mkdir -p "$work"/initramfs/{bin,dev,modules,root}
  cp "$root/bin/busybox" "$work/initramfs/bin"
  install -m 755 init "$work/initramfs"
  for module in $(chroot "$root" modprobe --set-version "$(ls "$root/lib/modules")" --show-depends --all virtio_pci virtio_blk ext4 |
    awk '$1 == "insmod" && !/crc32c-intel/ && !seen[$2]++ { print $2 }'); do
    cp "$root$module" "$work/initramfs/modules/$((number++))-${module##*/}"
  done
  (cd "$work/initramfs" && find . | cpio --quiet --create --format newc) >"$work/initrd"
}

# A BIOS starts SYSLINUX from this partition, and UEFI starts systemd-boot.
make_boot_partition() {
  local boot=$work/boot.img options='console=tty1 console=ttyS0,115200 quiet'
  mformat -C -T $((boot_mib * 2048)) -h 16 -s 32 -H 2048 -i "$boot"
  syslinux --install "$boot"
  mmd -i "$boot" EFI EFI/BOOT loader loader/entries
  mcopy -i "$boot" "$root"/boot/vmlinuz-* ::linux
  mcopy -i "$boot" "$work/initrd" ::initrd
  mcopy -i "$boot" "$root/usr/lib/systemd/boot/efi/systemd-bootx64.efi" ::EFI/BOOT/BOOTX64.EFI
  echo "DEFAULT linux initrd=initrd $options" | mcopy -i "$boot" - ::syslinux.cfg
  printf '%s\n' 'linux /linux' 'initrd /initrd' "options $options" | mcopy -i "$boot" - ::loader/entries/debian.conf
}

make_disk() {
  local disk=$work/disk.img
  truncate -s $((1 + boot_mib + root_mib + 1))M "$disk"
  sfdisk --quiet --no-tell-kernel "$disk" <<TABLE
label: gpt
start=1MiB, size=${boot_mib}MiB, type=uefi, attrs=LegacyBIOSBootable
size=${root_mib}MiB, type=linux
TABLE
  dd if=/usr/lib/SYSLINUX/gptmbr.bin of="$disk" conv=notrunc status=none
  dd if="$work/boot.img" of="$disk" bs=1M seek=1 conv=notrunc,sparse status=none
  mke2fs -q -F -t ext4 -d "$root" -E offset=$(((1 + boot_mib) << 20)),nodiscard,lazy_itable_init=0 "$disk" ${root_mib}M
  qemu-img convert -f raw -O qcow2 "$disk" "$work/debian.qcow2"
  mv "$work/debian.qcow2" "$image"
}

mkdir -p "$cache"
exec 9>"$cache.lock"
flock 9
version=$(cat make.sh cloud.cfg init | digest)
if [[ ! -f $image || $(cat "$cache/version" 2>/dev/null) != "$version" ]]; then
  [[ $(id -u) == 0 ]] || { echo "error: building the Debian guest needs root"; exit 1; }
  ../deps.sh guest
  work=$(mktemp -d "$cache/build.XXXXXX")
  readonly work root=$work/root
  trap 'rm -rf --one-file-system "$work"' EXIT
  unpack_packages
  configure
  make_initramfs
  make_boot_partition
  make_disk
  echo "$version" >"$cache/version"
fi >&2
echo "$image"
