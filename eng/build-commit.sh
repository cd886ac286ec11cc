#!/usr/bin/env bash
# Builds the programs that `coloctl local` needs from a commit, once, and prints their folder.
#
#   eng/build-commit.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/.."

readonly tree=$PWD/artifacts/upgrade/$1
if [[ ! -e $tree/built ]]; then
  echo "building $1"
  eng/unpack-commit.sh "$1"
  for project in Colo.Agent Colo.Cli Colo.VmKeeper Colo.Backup; do
    [[ ! -d $tree/src/$project ]] || dotnet publish "$tree/src/$project" -p:RunAnalyzers=false -o "$tree/bin" -v quiet -nologo -clp:ErrorsOnly
  done
  touch "$tree/built"
fi >&2
echo "$tree/bin"
