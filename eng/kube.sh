#!/usr/bin/env bash
# Provides the Kubernetes programs that tests run, and prints their folder:
#
#   eng/kube.sh            kube-apiserver, kube-controller-manager, etcd, kubectl and helm (what `make test` needs)
#   eng/kube.sh cluster    also kube-scheduler and kubelet (what `make e2e` needs)
#
# Programs in $KUBEBUILDER_ASSETS come first. etcd is otherwise the machine's own (eng/deps.sh installs it). micromamba installs the others
# once from conda-forge into the cache (COLO_KUBE_CACHE, default ~/.cache/colo-operator/kube).
# The exit status is 3 if a program is missing and there is no micromamba to install it.
set -euo pipefail

readonly kubernetes=1.34.3 helm=4.2.0
readonly packages=(kubernetes-{server,node,client}="$kubernetes" kubernetes-helm="$helm")
readonly cache=${COLO_KUBE_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/colo-operator/kube}
readonly installed=$cache/kubernetes-$kubernetes-helm-$helm
readonly assets=${KUBEBUILDER_ASSETS:+$(realpath -m "$KUBEBUILDER_ASSETS")}

say() { echo "kube: $*" >&2; }
die() { say "error: $*"; exit 1; }

# The marker is written last, so that an interrupted installation is repeated.
install_packages() {
  local needed=$1
  [[ ! -e $installed/complete ]] || return 0
  if ! command -v micromamba >/dev/null; then
    say "$needed is missing. Install micromamba, which fetches it from conda-forge, or set KUBEBUILDER_ASSETS to a folder that contains it."
    exit 3
  fi
  say "installing Kubernetes $kubernetes and Helm $helm from conda-forge (once)"
  rm -rf "$installed"
  micromamba create --quiet --yes --prefix "$installed" --override-channels --channel conda-forge "${packages[@]}" >&2 9>&- ||
    die "micromamba could not install ${packages[*]}"
  touch "$installed/complete"
}

# link FOLDER PROGRAM
link() {
  local link=$1/$2 program=$2 path
  if [[ -n $assets && -x $assets/$program ]]; then
    path=$assets/$program
  elif [[ $program == etcd ]]; then
    path=$(PATH=$PATH:/usr/sbin:/usr/bin command -v etcd) ||
      die "etcd is missing. Install the Debian package etcd-server, or set KUBEBUILDER_ASSETS to a folder that contains it."
  else
    install_packages "$program"
    path=$installed/bin/$program
  fi
  # Running tests use the link, so a correct one is not replaced.
  [[ $(readlink "$link") == "$path" ]] || ln -sfn "$path" "$link"
}

main() {
  local programs=(kube-apiserver kube-controller-manager etcd kubectl helm) program folder
  case ${1:-} in
    "") ;;
    cluster) programs+=(kube-scheduler kubelet) ;;
    *) die "usage: eng/kube.sh [cluster]" ;;
  esac
  # One folder of links, so that a test needs one path only. Checkouts with other versions or assets get their own.
  folder=$cache/bin-$(cksum <<<"$installed $assets" | cut -d ' ' -f 1)
  mkdir -p "$folder"
  exec 9>"$installed.lock"
  flock 9
  for program in "${programs[@]}"; do link "$folder" "$program"; done
  echo "$folder"
}

main "$@"
