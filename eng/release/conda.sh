#!/usr/bin/env bash
# Provides the tools from conda-forge that write files of a release. It ignores the PATH, and installs exactly the packages of conda.lock.
# That file is for x86-64, on which published releases are built. Other machines get the same versions in any build.
#
#   eng/release/conda.sh helm|syft   prints the tool's path
#   eng/release/conda.sh --update    writes conda.lock for the versions below
# shellcheck source=eng/release/lib.sh
. "$(dirname "$0")/lib.sh"
declare -rA tools=([helm]=kubernetes-helm=4.2.0 [syft]=syft=1.44.0)
readonly lock=eng/release/conda.lock fields='"\(.name) \(.version) \(.build) \(.sha256)"'

create() {
  command -v micromamba >/dev/null || die "micromamba is missing. It fetches helm and syft from conda-forge"
  micromamba create --yes --override-channels --channel conda-forge "$@"
}

update() {
  local tool
  echo "# Tool, package, version, build and SHA-256, for linux-64 from conda-forge. eng/release/conda.sh --update writes this file."
  for tool in "${!tools[@]}"; do
    # That is the C library of Debian 12.
    CONDA_OVERRIDE_GLIBC=2.36 create --dry-run --json --prefix "$staged/conda" --platform linux-64 "${tools[$tool]}" |
      jq -er ".actions.LINK[] | \"$tool \" + $fields" || die "cannot resolve ${tools[$tool]}"
  done | LC_ALL=C sort
}

install_locked() {
  local prefix=$1 packages=$2 specs
  mapfile -t specs < <(awk '{ printf "%s[version=\"==%s\",build=%s,sha256=%s]\n", $1, $2, $3, $4 }' <<<"$packages")
  create --quiet --prefix "$prefix" "${specs[@]}" || die "cannot install the packages of $lock"
  [[ $(jq -r "$fields" "$prefix"/conda-meta/*.json | LC_ALL=C sort) == "$packages" ]] || die "the packages in $prefix differ from $lock"
}

provide() {
  local tool=$1 packages prefix
  packages=$(sed -n "s/^$tool //p" "$lock")
  prefix=$cache/$tool-$(digest <<<"$packages")
  if [[ ! -e $prefix/complete ]]; then
    rm -rf "$prefix"
    if [[ $(uname -m) == x86_64 ]]; then
      install_locked "$prefix" "$packages" >&2
    else
      say "warning: $lock has no hashes for $(uname -m)"
      create --quiet --prefix "$prefix" "${tools[$tool]}" >&2
    fi
    touch "$prefix/complete"
  fi
  echo "$prefix/bin/$tool"
}

case ${1:-} in
  helm | syft) provide "$1" ;;
  --update)
    update >"$staged/conda.lock"
    mv "$staged/conda.lock" "$lock"
    ;;
  *) die "usage: eng/release/conda.sh helm|syft|--update" ;;
esac
