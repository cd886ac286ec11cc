#!/usr/bin/env bash
# Builds the Linux guest of `make run-vm` and of the tests from the machine's Debian kernel and BusyBox. It needs 128 MiB of memory.
#
#   eng/vm-guest/make.sh DIR    writes DIR/boot.img (the first disk) and DIR/data.img (the second disk, ext4), 32 MiB each
#
# GUEST_ADDRESS is the address on its first network (default 10.77.0.10/24), or dhcp. The file `serve` describes its protocol.
# GUEST_ARGUMENTS extends its kernel command line: gateway=ADDRESS adds a default route, and hotplug=1 waits for the second disk.
# GUEST_AGENT=1 adds the guest agent, which needs 256 MiB.
# GUEST_FULL=1 also adds the watchdog's driver and a loader for UEFI. That needs `eng/deps.sh machine`.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
readonly source=${0%/*} target=${1:?usage: eng/vm-guest/make.sh DIR}
kernel=$(printf '%s\n' /boot/vmlinuz-*-cloud-* | sort -V | head -n 1)
drivers=(virtio_pci virtio_blk virtio_net ext4 button evdev)
arguments="console=ttyS0 quiet no_timer_check panic=1 address=${GUEST_ADDRESS:-10.77.0.10/24} ${GUEST_ARGUMENTS:-}"
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

mkdir -p "$target" "$root"/{bin,data,dev,modules,proc,sys}
cp /bin/busybox "$root/bin"
install -m 755 "$source"/{init,serve} "$root"
if [[ ${GUEST_FULL:-} == 1 ]]; then
  # The older kernel has no driver for the watchdog.
  kernel=$(printf '%s\n' /boot/vmlinuz-*-cloud-* | sort -V | tail -n 1)
  drivers+=(i6300esb)
fi
if [[ ${GUEST_FULL:-} == 1 || ${GUEST_AGENT:-} == 1 ]]; then
  drivers+=(virtio_console)
  # An installed agent would also serve the hypervisor of this machine.
  (cd "$root" && apt-get -qq -o APT::Sandbox::User=root download qemu-guest-agent)
  dpkg --fsys-tarfile "$root"/*.deb | tar -x -C "$root/bin" --strip-components 3 ./usr/sbin/qemu-ga
  rm "$root"/*.deb
  ldd "$root/bin/qemu-ga" | grep -o '/[^ ]*' | xargs cp --parents --dereference -t "$root"
fi
number=10
for module in $(modprobe --set-version "${kernel#/boot/vmlinuz-}" --show-depends --all "${drivers[@]}" |
  awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
  xz -dcf "$module" >"$root/modules/$number"
  number=$((number + 1))
done

rm -f "$target"/{boot,data}.img
mformat -C -T 65536 -h 16 -s 32 -i "$target/boot.img"
syslinux --install "$target/boot.img"
mcopy -i "$target/boot.img" "$kernel" ::linux
(cd "$root" && find . | cpio --quiet --create --format newc --owner 0:0) | mcopy -i "$target/boot.img" - ::initrd

echo "DEFAULT linux initrd=initrd $arguments" | mcopy -i "$target/boot.img" - ::syslinux.cfg
if [[ ${GUEST_FULL:-} == 1 ]]; then
  mmd -i "$target/boot.img" ::EFI ::EFI/BOOT ::loader ::loader/entries
  mcopy -i "$target/boot.img" /usr/lib/systemd/boot/efi/systemd-bootx64.efi ::EFI/BOOT/BOOTX64.EFI
  printf '%s\n' 'linux /linux' 'initrd /initrd' "options $arguments" | mcopy -i "$target/boot.img" - ::loader/entries/guest.conf
fi
mke2fs -q -t ext4 "$target/data.img" 32M >/dev/null
