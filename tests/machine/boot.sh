#!/usr/bin/env bash
# boot.sh IMAGE FOLDER[:TARGET]... -- [QEMU ARGUMENT...] - becomes the QEMU of an emulated machine, whose console is the output.
#
# The machine sees /usr and the given folders. Its changes to them go to its own disk. QEMU's emulator implements AMD-V, so it has KVM.
#
#   MEMORY=6G CORES=2   its size
#   KERNEL=6.12.        the start of the version of one of Debian's cloud kernels
set -euo pipefail
[[ ${COLO_MACHINE_MOUNTS:-} ]] || exec unshare --mount env COLO_MACHINE_MOUNTS=1 "$0" "$@"
PATH=$PATH:/usr/sbin:/sbin
here=$(dirname "$(realpath "$0")")
qemu=$("$here/../../eng/qemu.sh")
kernel=$(printf '%s\n' "/boot/vmlinuz-${KERNEL:-6.12.}"*-cloud-* | sort -V | tail -n 1)
image=$(realpath "$1")
readonly here qemu kernel image memory=${MEMORY:-6G}
readonly basics='panic=1 systemd.crash_reboot init_on_alloc=1 net.ifnames=0'
readonly for_speed='no_timer_check tsc=reliable mitigations=off lsm=capability audit=0'
# The emulator crashes if its first processor runs a KVM guest. README.md has the reason.
readonly idle_first_cpu="isolcpus=0 irqaffinity=1-${CORES:-2}"
[[ -e $kernel ]] || { echo "error: there is no $kernel. Run: eng/deps.sh machine" >&2; exit 1; }

# These mounts end with QEMU and virtiofsd.
mkdir -p "$image.run"
mount -t tmpfs -o mode=700 machine "$image.run"
cd "$image.run"
mkdir -p initrd/{bin,dev,disk,host,modules}

set -- /usr "${@:2}"
for ((number = 0; $# > 0; number++)); do
  [[ $1 != -- ]] || { shift; break; }
  mkdir -p "shared/$number"
  mount --rbind -o ro "${1%%:*}" "shared/$number"
  echo "$number ${1#*:}" >>initrd/folders
  shift
done

cp /bin/busybox initrd/bin
cp "$here/init" initrd
number=10
for module in $(modprobe --set-version "${kernel#/boot/vmlinuz-}" --show-depends --all virtio_{pci,blk,net} virtiofs overlay |
  awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
  xz -dcf "$module" >"initrd/modules/$number"
  number=$((number + 1))
done
(cd initrd && find . | cpio --quiet --create --format newc) >initrd.cpio

# virtiofsd keeps each file open that the machine has looked at.
ulimit -n "$(ulimit -Hn)"
mount -t tmpfs run /run
setpriv --pdeathsig KILL /usr/lib/qemu/virtiofsd --socket-path=files.sock --rlimit-nofile=0 \
  -o "source=$PWD/shared,sandbox=chroot,cache=always,log_level=err" 2> >(grep -v 'Unexpected poll revents' >&2) &
until [[ -S files.sock ]]; do
  kill -0 $!
  sleep 0.05
done

# virtiofsd fills pages without QEMU's knowledge. Only the zeroing by init_on_alloc discards the code that QEMU has translated from them.
# The features that are off make the emulator slower.
exec "$qemu" -accel tcg,thread=multi -cpu max,vendor=AuthenticAMD,la57=off,erms=off,fsrm=off,smap=off \
  -smp "$((${CORES:-2} + 1))" -m "$memory" -nodefaults -no-user-config -display none -serial stdio \
  -object "memory-backend-memfd,id=memory,size=$memory,share=on" -machine pc,memory-backend=memory \
  -chardev socket,id=files,path=files.sock -device vhost-user-fs-pci,chardev=files,tag=host \
  -drive "file=${image//,/,,},format=raw,if=virtio,cache=unsafe,discard=unmap" -kernel "$kernel" -initrd initrd.cpio \
  -append "console=ttyS0 quiet $basics $idle_first_cpu $for_speed ${KERNEL_ARGUMENTS:-}" "$@" </dev/null
