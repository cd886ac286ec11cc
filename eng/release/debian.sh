#!/usr/bin/env bash
# debian.sh operator|agent|vm|emulator ARCHITECTURE - prints a cached folder with the Debian packages for that purpose.
# It is the base of an image, in the Dockerfile and in `make release`.
#
# The packages are only unpacked, so no code of another architecture runs. `configure` replaces their installation scripts.
# A folder is used for a week. Then it is made again, with the security updates of that day.
# shellcheck source=eng/release/lib.sh
. "$(dirname "$0")/lib.sh"
readonly purpose=$1 architecture=$2
# Lockstep needs QEMU 11, and the same build on both nodes. Backports keep only their newest version.
readonly qemu=${QEMU_VERSION:-1:11.1.4+ds-1~bpo13+2}
readonly agent_tools=(mkfs.ext4 e2fsck resize2fs mkfs.xfs xfs_growfs xfs_repair blkid blockdev losetup mount findmnt fsfreeze
  unshare setpriv prlimit qemu-img tar gzip xz zstd bzip2 restic)
readonly for_dotnet=base-files,base-passwd,mawk,ca-certificates,libstdc++6 shell=bash,dash,coreutils,diffutils,findutils,grep,sed,util-linux

# The agent has the same versions of mkfs, mount and qemu-img as in the tests.
case $purpose in
  operator) suite=bookworm packages=$for_dotnet ;;
  agent) suite=bookworm packages=$for_dotnet,$shell,e2fsprogs,xfsprogs,mount,qemu-utils,tar,gzip,xz-utils,zstd,bzip2,restic ;;
  vm) suite=trixie packages=$for_dotnet,$shell,iproute2,nftables,ovmf,swtpm,tzdata,libtcmalloc-minimal4t64,qemu-system-x86=$qemu ;;
  emulator) suite=trixie packages=qemu-user ;;
  *) die "usage: eng/release/debian.sh operator|agent|vm|emulator ARCHITECTURE" ;;
esac

prepare() {
  local name
  for name in bin sbin lib lib64; do mkdir -p "$1/usr/$name" && ln -s "usr/$name" "$1/$name"; done
  mkdir -p "$1/etc/apt/preferences.d"
  printf 'Package: src:qemu src:seabios\nPin: release n=trixie-backports\nPin-Priority: 500\n' >"$1/etc/apt/preferences.d/qemu"
}

# Scanners read status.d in images that have no package manager.
list_packages() {
  local deb
  mkdir -p "$1/var/lib/dpkg/status.d"
  for deb in "$1"/var/cache/apt/archives/*.deb; do dpkg-deb -f "$deb" >"$1/var/lib/dpkg/status.d/$(dpkg-deb -f "$deb" Package)"; done
}

unpack() {
  local source="deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]" main security sources
  main=$(eng/debian-mirror.sh)
  security=$(eng/debian-mirror.sh security)
  sources=("$source $main $suite main" "$source $security $suite-security main")
  [[ $suite != trixie ]] || sources+=("$source $main trixie-backports main")
  mmdebstrap --quiet --variant=extract --architectures="$architecture" --include="$packages" --skip=check/qemu \
    --setup-hook="$(declare -f prepare); prepare \"\$1\"" --extract-hook="$(declare -f list_packages); list_packages \"\$1\"" \
    "$suite" "$1" "${sources[@]}" ||
    die "cannot unpack $packages. If Debian has replaced a version of QEMU that is named here, set QEMU_VERSION"
}

configure() (
  cd "$1"
  cp usr/share/base-passwd/passwd.master etc/passwd
  cp usr/share/base-passwd/group.master etc/group
  awk 1 usr/share/ca-certificates/mozilla/*.crt >etc/ssl/certs/ca-certificates.crt
  rm -rf ./{dev/*,etc/{apt,hostname,resolv.conf},usr/share/{man,info,locale},var/{run,cache/apt,lib/apt}}
  ln -s ../run var/run
  ln -s ../proc/self/mounts etc/mtab
  ln -s mawk usr/bin/awk
  find usr/share/doc -type f ! -name copyright -delete
  [[ $purpose != vm ]] || install -D "$OLDPWD/eng/release/qemu-system-x86_64" usr/local/bin/qemu-system-x86_64
  [[ $purpose != vm ]] || "$OLDPWD/eng/uefi-keys.sh" "$PWD"
  chown -hR 0:0 .
  chmod -R a-s .
)

require_agent_tools() {
  local tool
  for tool in "${agent_tools[@]}"; do
    [[ -x $1/usr/bin/$tool || -x $1/usr/sbin/$tool ]] || die "the agent needs $tool. Add its package to eng/release/debian.sh"
  done
}

readonly root=$cache/debian/$purpose-$architecture
inputs=(eng/release/qemu-system-x86_64 eng/uefi-keys.sh)
recipe="$suite $packages $(declare -f prepare list_packages unpack configure | cat - "${inputs[@]}" | digest)"
mkdir -p "${root%/*}"
exec 9>"$root.lock"
flock 9
if [[ ! -d $root || $(find "$root.recipe" -mtime -7 -exec cat {} + 2>/dev/null) != "$recipe" ]]; then
  say "unpacking Debian $suite for the $purpose on $architecture"
  rm -rf "$root" "$root.recipe"
  unpack "$root" >&2
  [[ $purpose == emulator ]] || configure "$root"
  echo "$recipe" >"$root.recipe"
fi
[[ $purpose != agent ]] || require_agent_tools "$root"
echo "$root"
