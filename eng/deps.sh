#!/usr/bin/env bash
# Checks for the .NET SDK and installs missing Debian packages. Without root or passwordless sudo it prints the command to run instead.
#
#   eng/deps.sh build      the SDK only
#   eng/deps.sh demo       the NBD clients of `make run`
#   eng/deps.sh recording  also the recorder of eng/record-failover.sh
#   eng/deps.sh lint       the linters that Debian has
#   eng/deps.sh [test]     everything that `make test` needs
#   eng/deps.sh bench      also PostgreSQL and the C headers for `make bench` and `make faults`
#   eng/deps.sh browser    also Chromium for `make ui-test`
#   eng/deps.sh large      also guestfish for `make large`
#   eng/deps.sh memory     also the two kernels of `make memory`
#   eng/deps.sh machine    also the system of the emulated machine in tests/machine
#   eng/deps.sh hardware   also the tools of the guest of `make hardware`
#   eng/deps.sh guest      also the tools that build the Debian guest, and its clients
#   eng/deps.sh iso        also the tools that build the ISO of `make iso`
#   eng/deps.sh cluster    also the container runtime for `make e2e`
#   eng/deps.sh release    the tools of `make release`
set -euo pipefail
cd "$(dirname "$0")/.."
readonly purpose=${1:-test}

# Each line has a package, and a command or path (globs allowed) that shows that it is installed.
demo_requirements() {
  cat <<'LIST'
qemu-utils          qemu-img
libnbd-bin          nbdinfo
python3-libnbd      /usr/lib/python3/dist-packages/nbd.py
fio                 fio
e2fsprogs           mke2fs
LIST
}

recording_requirements() {
  demo_requirements
  echo "jq jq"
  echo "termtosvg termtosvg"
}

lint_requirements() {
  echo "shellcheck shellcheck"
  echo "mypy mypy"
  echo "libssl-dev /usr/include/openssl/ssl.h"
}

test_requirements() {
  demo_requirements
  # The test guest boots the distribution's kernel with its virtio modules.
  echo "linux-image-cloud-$(dpkg --print-architecture 2>/dev/null || echo amd64) /boot/vmlinuz-*"
  cat <<'LIST'
qemu-system-x86     qemu-system-x86_64
qemu-block-extra    /usr/lib/*/qemu/block-*.so
nbdkit              nbdkit
nbd-client          nbd-client
busybox-static      /bin/busybox
cpio                cpio
gnutls-bin          certtool
openssl             openssl
jq                  jq
curl                curl
iproute2            ip
iptables            iptables
nftables            nft
conntrack           conntrack
mount               losetup
util-linux          flock
strace              strace
procps              ps
kmod                modinfo
prometheus          promtool
etcd-server         etcd
faketime            faketime
xfsprogs            mkfs.xfs
socat               socat
binutils            as
gcc                 /usr/bin/cc
syslinux            syslinux
mtools              mformat
xz-utils            xz
zstd                zstd
bzip2               bzip2
LIST
}

bench_requirements() {
  test_requirements
  echo "postgresql-15 /usr/lib/postgresql/*/bin/postgres"
  echo "libc6-dev /usr/include/stdio.h"
  echo "libssl-dev /usr/include/openssl/ssl.h"
}

browser_requirements() {
  test_requirements
  echo "chromium chromium"
}

large_requirements() {
  test_requirements
  echo "guestfish guestfish"
}

memory_requirements() {
  test_requirements
  echo "linux-image-cloud-amd64 /boot/vmlinuz-6.1.*"
  echo "linux-image-6.12-cloud-amd64 /boot/vmlinuz-6.12.*"
}

machine_requirements() {
  memory_requirements
  cat <<'LIST'
systemd           /lib/systemd/systemd
udev              udevadm
dbus              /lib/systemd/system/dbus.service
systemd-boot-efi  /usr/lib/systemd/boot/efi/systemd-boot*.efi
LIST
}

hardware_requirements() {
  test_requirements
  echo "tpm2-tools tpm2"
  echo "cryptsetup-bin cryptsetup"
}

guest_requirements() {
  test_requirements
  cat <<'LIST'
mmdebstrap      mmdebstrap
fdisk           sfdisk
iputils-ping    ping
openssh-client  ssh
postgresql-15   /usr/lib/postgresql/*/bin/postgres
wrk             wrk
LIST
}

iso_requirements() {
  test_requirements
  echo "mmdebstrap mmdebstrap"
  echo "xorriso xorriso"
}

cluster_requirements() {
  guest_requirements
  cat <<'LIST'
bsdextrautils                column
containerd                   containerd
runc                         runc
containernetworking-plugins  /usr/lib/cni/bridge
ethtool                      ethtool
haproxy                      haproxy
guestfish                    guestfish
catatonit                    catatonit
buildah                      buildah
LIST
}

release_requirements() {
  local tool
  for tool in buildah gcc jq mmdebstrap openssl pigz skopeo; do echo "$tool $tool"; done
  echo "debian-archive-keyring /usr/share/keyrings/debian-archive-keyring.gpg"
  echo "libc6-dev /usr/include/stdio.h"
  if [[ $(uname -m) == x86_64 ]]; then
    echo "gcc-aarch64-linux-gnu aarch64-linux-gnu-gcc"
    echo "libc6-dev-arm64-cross /usr/aarch64-linux-gnu/include/stdio.h"
  else
    echo "gcc-x86-64-linux-gnu x86_64-linux-gnu-gcc"
    echo "libc6-dev-amd64-cross /usr/x86_64-linux-gnu/include/stdio.h"
  fi
}

missing_packages() {
  local package probe
  while read -r package probe; do
    [[ -z $package ]] && continue
    if [[ $probe == /* ]]; then
      compgen -G "$probe" >/dev/null || echo "$package"
    else
      command -v "$probe" >/dev/null || PATH=$PATH:/usr/sbin:/sbin command -v "$probe" >/dev/null || echo "$package"
    fi
  done < <("${purpose}_requirements")
}

install_packages() {
  local as_root=()
  if [[ $(id -u) -ne 0 ]]; then
    if command -v sudo >/dev/null && sudo -n true 2>/dev/null; then
      as_root=(sudo -n)
    else
      echo "error: missing Debian packages; install them with:" >&2
      echo "  sudo apt-get install --no-install-recommends $*" >&2
      exit 1
    fi
  fi
  if ! command -v apt-get >/dev/null; then
    echo "error: this is not a Debian system (no apt-get); install the equivalents of: $*" >&2
    exit 1
  fi
  compgen -G '/var/lib/apt/lists/*Packages*' >/dev/null || "${as_root[@]}" apt-get update -q
  echo "installing: $*"
  "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@" >/dev/null ||
    { "${as_root[@]}" apt-get update -q &&
      "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@" >/dev/null; }
}

explain_missing_dotnet() {
  echo "error: the .NET 11 SDK is missing (Debian does not package it). Install it one of these ways:" >&2
  echo "  curl -fsSL https://dot.net/v1/dotnet-install.sh | bash -s -- --channel 11.0   # then add ~/.dotnet to PATH" >&2
  echo "  or the package dotnet-sdk-11.0 from https://learn.microsoft.com/dotnet/core/install/linux-debian" >&2
}

require_dotnet() {
  local output
  if ! command -v dotnet >/dev/null; then
    explain_missing_dotnet
    exit 1
  fi
  # `dotnet --version` checks global.json and explains a mismatch.
  if ! output=$(dotnet --version 2>&1); then
    echo "error: no installed .NET SDK satisfies global.json (11.0.100 or a later 11.0 SDK):" >&2
    echo "$output" >&2
    exit 1
  fi
}

main() {
  local missing
  require_dotnet
  case $purpose in
    build) return ;;
    demo | recording | lint | test | bench | browser | large | memory | machine | hardware | guest | iso | cluster | release) ;;
    *)
      echo "usage: eng/deps.sh [build|demo|recording|lint|test|bench|browser|large|memory|machine|hardware|guest|iso|cluster|release]" >&2
      exit 2
      ;;
  esac
  mapfile -t missing < <(missing_packages)
  if [[ ${#missing[@]} -gt 0 ]]; then
    install_packages "${missing[@]}"
    mapfile -t missing < <(missing_packages)
    if [[ ${#missing[@]} -gt 0 ]]; then
      echo "error: installed, and still not found: ${missing[*]}" >&2
      exit 1
    fi
  fi
}

main
