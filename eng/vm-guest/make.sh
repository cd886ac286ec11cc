#!/usr/bin/env bash
# Builds the Linux guest of `make run-vm` and of the tests from the machine's Debian kernel and BusyBox. It needs 128 MiB of memory.
#
#   eng/vm-guest/make.sh DIR    writes DIR/boot.img (the first disk) and DIR/data.img (the second disk, ext4), 32 MiB each
#
# GUEST_ADDRESS is the address on its first network (default 10.77.0.10/24), or dhcp. The file `serve` describes its protocol.
# GUEST_ARGUMENTS extends its kernel command line: gateway=ADDRESS adds a default route, and hotplug=1 waits for the second disk.
# GUEST_AGENT=1 adds the guest agent, which needs 256 MiB.
# GUEST_FULL=1 also adds the watchdog's driver and a loader for UEFI. That needs `eng/deps.sh machine`.
# GUEST_HARDWARE=1 takes Debian's generic kernel with drivers for all devices, its signed shim and GRUB, and tools for the TPM and LUKS.
# That needs `eng/deps.sh hardware`, 512 MiB of memory and disks of 64 MiB.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin
readonly source=${0%/*} target=${1:?usage: eng/vm-guest/make.sh DIR}
kernel=$(printf '%s\n' /boot/vmlinuz-*-cloud-* | sort -V | head -n 1)
drivers=(virtio_pci virtio_blk virtio_net 8021q ext4 button evdev)
arguments="console=ttyS0 quiet no_timer_check panic=1 address=${GUEST_ADDRESS:-10.77.0.10/24} ${GUEST_ARGUMENTS:-}"
root=$(mktemp -d) debian=$(mktemp -d) system=/ sectors=65536 pack=cat
trap 'rm -rf "$root" "$debian"' EXIT

mkdir -p "$target" "$root"/{bin,data,dev,modules,proc,sys}
cp /bin/busybox "$root/bin"
install -m 755 "$source"/{init,serve} "$root"
if [[ ${GUEST_FULL:-} == 1 ]]; then
  # The older kernel has no driver for the watchdog.
  kernel=$(printf '%s\n' /boot/vmlinuz-*-cloud-* | sort -V | tail -n 1)
  drivers+=(i6300esb cpuid)
fi
if [[ ${GUEST_FULL:-} == 1 || ${GUEST_AGENT:-} == 1 ]]; then
  drivers+=(virtio_console)
  # An installed agent would also serve the hypervisor of this machine.
  (cd "$root" && apt-get -qq -o APT::Sandbox::User=root download qemu-guest-agent)
  dpkg --fsys-tarfile "$root"/*.deb | tar -x -C "$root/bin" --strip-components 3 ./usr/sbin/qemu-ga
  rm "$root"/*.deb
  ldd "$root/bin/qemu-ga" | grep -o '/[^ ]*' | xargs cp --parents --dereference -t "$root"
fi
if [[ ${GUEST_HARDWARE:-} == 1 ]]; then
  # Installed, these packages would change the boot of this machine.
  generic=$(apt-cache depends linux-image-amd64 | awk '$1 == "Depends:" { print $2 }')
  (cd "$debian" && apt-get -qq -o APT::Sandbox::User=root download "$generic" shim-signed grub-efi-amd64-signed)
  for deb in "$debian"/*.deb; do dpkg -x "$deb" "$debian"; done
  depmod --basedir "$debian" "${generic#linux-image-}"
  kernel=$debian/boot/vmlinuz-${generic#linux-image-} system=$debian sectors=131072 pack=zstd
  arguments+=" iomem=relaxed"
  drivers+=(virtio_rng sd_mod ahci ata_piix vmw_pvscsi mptsas e1000e vmxnet3 efivarfs crc32c_generic dm_crypt xts ecb aes_generic)
  tools=("$(command -v tpm2)" "$(command -v cryptsetup)" "$(command -v chattr)"
    /usr/lib/x86_64-linux-gnu/lib{tss2-tcti-device.so.0,gcc_s.so.1})
  cp "${tools[@]:0:3}" "$root/bin"
  install -m 755 "$source/probe" "$root"
  { ldd "${tools[@]}" | grep -o '/[^ :]* '; printf '%s\n' "${tools[@]:3}"; } | xargs -n 1 | sort -u |
    xargs cp --parents --dereference -t "$root"
fi
number=100
for module in $(modprobe --dirname "$system" --set-version "${kernel##*/vmlinuz-}" --show-depends --all "${drivers[@]}" |
  awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
  xz -dcf "$module" >"$root/modules/$number"
  number=$((number + 1))
done

rm -f "$target"/{boot,data}.img
mformat -C -T $sectors -h 16 -s 32 -i "$target/boot.img"
syslinux --install "$target/boot.img"
mcopy -i "$target/boot.img" "$kernel" ::linux
(cd "$root" && find . | cpio --quiet --create --format newc --owner 0:0) | $pack | mcopy -i "$target/boot.img" - ::initrd

echo "DEFAULT linux initrd=initrd $arguments" | mcopy -i "$target/boot.img" - ::syslinux.cfg
if [[ ${GUEST_FULL:-} == 1 ]]; then
  mmd -i "$target/boot.img" ::EFI ::EFI/BOOT ::loader ::loader/entries
  mcopy -i "$target/boot.img" /usr/lib/systemd/boot/efi/systemd-bootx64.efi ::EFI/BOOT/BOOTX64.EFI
  printf '%s\n' 'linux /linux' 'initrd /initrd' "options $arguments" | mcopy -i "$target/boot.img" - ::loader/entries/guest.conf
fi
if [[ ${GUEST_HARDWARE:-} == 1 ]]; then
  mmd -i "$target/boot.img" ::EFI ::EFI/BOOT ::EFI/debian
  mcopy -i "$target/boot.img" "$debian/usr/lib/shim/shimx64.efi.signed" ::EFI/BOOT/BOOTX64.EFI
  mcopy -i "$target/boot.img" "$debian/usr/lib/grub/x86_64-efi-signed/grubx64.efi.signed" ::EFI/BOOT/grubx64.efi
  # The signature is in the certificate table, whose entry follows the start of the PE header by 168 bytes.
  cp "$kernel" "$debian/unsigned"
  dd if=/dev/zero of="$debian/unsigned" bs=1 count=8 seek=$(($(od -An -tu4 -j60 -N4 "$kernel") + 168)) conv=notrunc status=none
  mcopy -i "$target/boot.img" "$debian/unsigned" ::unsigned
  printf '%s\n' "if linux /unsigned $arguments; then echo unsigned-accepted; else echo unsigned-refused; linux /linux $arguments; fi" \
    'initrd /initrd' boot | mcopy -i "$target/boot.img" - ::EFI/debian/grub.cfg
fi
mke2fs -q -t ext4 "$target/data.img" 32M >/dev/null
