#!/usr/bin/env bash
# Prints the path of a tool that Debian 12 lacks. If it is not on the PATH, micromamba installs it once into ~/.cache/colo-operator.
set -euo pipefail
declare -rA versions=([actionlint]=1.7.12 [restic]=0.18.1 [ruff]=0.16.9 [weed]=4.18)
declare -rA packages=([weed]=seaweedfs)
readonly name=${1:?usage: eng/conda-tool.sh actionlint|restic|ruff|weed}
readonly prefix=${XDG_CACHE_HOME:-$HOME/.cache}/colo-operator/$name-${versions[$name]}

PATH=$PATH:$prefix/bin
if ! command -v "$name" >/dev/null; then
  command -v micromamba >/dev/null ||
    { echo "error: $name is missing. Install it, or install micromamba, which fetches it from conda-forge." >&2; exit 2; }
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
    "${packages[$name]:-$name}=${versions[$name]}" >&2
fi
command -v "$name"
