#!/usr/bin/env bash
# Builds crdserver (see main.go) once and prints its path.
#
#   eng/crdserver/build.sh
#
# The Go compiler and the libraries of Kubernetes come from Debian sid. They are unpacked into a temporary folder; the machine's own
# packages stay as they are. The program is cached beside those of eng/kube.sh (COLO_KUBE_CACHE, default ~/.cache/colo-operator/kube).
# The first build takes about five minutes of CPU and 2 GB of disk. Debian sid keeps only the newest version: a later Kubernetes may need a
# change of main.go.
set -euo pipefail
source=$(cd "$(dirname "$0")" && pwd)
readonly source

readonly cache=${COLO_KUBE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/colo-operator/kube}
# A change of the source is a new program.
program=$cache/crdserver-$(cat "$source/main.go" "$source/packages" | cksum | cut -d ' ' -f 1)
readonly program

say() { echo "crdserver: $*" >&2; }
die() { say "error: $*"; exit 1; }

# Debian sid, from the mirror that this machine uses. Nothing counts as installed, so that apt resolves dependencies from sid alone.
configure_apt() {
  local work=$1 mirror
  # shellcheck source=/dev/null
  mirror=$(. /etc/os-release && apt-get indextargets --format '$(SITE)' "Codename: $VERSION_CODENAME" "Origin: Debian" | sort -u | head -n 1)
  mkdir -p "$work"/apt/{lists,cache/archives}/partial "$work"/{debs,root}
  touch "$work/apt/status"
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] ${mirror:-http://deb.debian.org/debian} sid main" >"$work/apt/sources.list"
  apt=(-o "Dir::Etc::sourcelist=$work/apt/sources.list" -o Dir::Etc::sourceparts=/dev/null -o Dir::Etc::preferencesparts=/dev/null
    -o "Dir::State::lists=$work/apt/lists" -o "Dir::State::status=$work/apt/status" -o "Dir::Cache=$work/apt/cache" -o APT::Sandbox::User=root)
  apt-get "${apt[@]}" -qq update
}

# unpack FOLDER PACKAGE...
unpack() {
  local work=$1 deb
  shift
  rm -f "$work"/debs/*.deb
  (cd "$work/debs" && apt-get "${apt[@]}" -qq download "$@") || return
  for deb in "$work"/debs/*.deb; do dpkg -x "$deb" "$work/root" || return; done
}

# The compiler that golang-go stands for, and what main.go imports, directly or not.
fetch() {
  local work=$1 compiler packages
  compiler=$(apt-cache "${apt[@]}" depends golang-go | sed -nE 's/^ *Depends: (golang-[0-9.]+)-go$/\1/p' | head -n 1)
  unpack "$work" "$compiler-go" "$compiler-src"
  use_go "$work"
  mapfile -t packages <"$source/packages"
  if ! unpack "$work" "${packages[@]}" || ! go list -deps colo.dev/crdserver >/dev/null 2>&1; then
    say "eng/crdserver/packages is out of date; fetching everything that Kubernetes' packages depend on (300 MB)"
    mapfile -t packages < <(apt-get "${apt[@]}" --no-install-recommends --simulate install golang-k8s-apiextensions-apiserver-dev |
      sed -nE 's/^Inst (golang-[^ ]*-dev) .*/\1/p')
    unpack "$work" "${packages[@]}"
  fi
}

use_go() {
  local work=$1
  mkdir -p "$work/gopath/src/colo.dev/crdserver"
  cp "$source/main.go" "$work/gopath/src/colo.dev/crdserver/"
  GOROOT=$(compgen -G "$work/root/usr/lib/go-*" | head -n 1)
  export GOROOT GOPATH=$work/gopath:$work/root/usr/share/gocode GOCACHE=$work/gocache
  export GO111MODULE=off GOTOOLCHAIN=local GOFLAGS='' CGO_ENABLED=0 PATH=$GOROOT/bin:$PATH
}

build() {
  local work=$1 version module flags=""
  command -v apt-get >/dev/null || die "there is no apt-get, and the libraries are packages of Debian"
  say "fetching Kubernetes' libraries from Debian sid"
  configure_apt "$work"
  fetch "$work"
  # Version 0.36.4 of k8s.io/apiserver belongs to Kubernetes 1.36.4.
  version=$(cd "$work/debs" && compgen -G 'golang-k8s-apiserver-dev_*' | sed -E 's/^[^_]*_0\.([0-9.]+).*/\1/')
  say "building the API server of Kubernetes 1.$version for custom resources (about five minutes of CPU, once)"
  for module in component-base/version client-go/pkg/version; do
    flags+=" -X k8s.io/$module.gitVersion=v1.$version -X k8s.io/$module.gitMajor=1 -X k8s.io/$module.gitMinor=${version%%.*}"
  done
  go build -trimpath -ldflags "-s -w$flags" -o "$work/crdserver" colo.dev/crdserver
}

main() {
  local work
  mkdir -p "$cache"
  exec 9>"$cache/crdserver.lock"
  flock 9
  if [[ ! -x $program ]]; then
    # Remove the leftovers of killed builds. The lock guarantees that no other build runs.
    rm -rf "$cache"/crdserver-build.*
    work=$(mktemp -d "$cache/crdserver-build.XXXXXX")
    (build "$work") >&2 9>&-
    mv "$work/crdserver" "$program"
    rm -rf "$work"
  fi
  echo "$program"
}

main
