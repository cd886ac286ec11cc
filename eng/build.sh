#!/usr/bin/env bash
# Builds the solution and keeps the log in artifacts/build.log. Warnings are errors. If no source has changed, it does not start MSBuild,
# which needs many seconds to find that out.
#
#   eng/build.sh             everything
#   eng/build.sh programs    only coloctl, the agent and the VMs' keeper
set -euo pipefail
cd "$(dirname "$0")/.."

readonly configuration=${CONFIGURATION:-Release} scope=${1:-solution}
readonly stamps=artifacts/built/$configuration programs=(src/Colo.{Agent,VmKeeper,Cli})

# Prints a checksum of the names, sizes and times of the files that find selects.
checksum() { find "$@" -type f -printf '%p %s %T@\n' | sort | sha1sum; }

sources_in() { checksum "$@" artifacts/ui ./*.{sln,props,targets,json} .editorconfig \( -name bin -o -name obj -o -name node_modules -o -name '*.md' \) -prune -o; }

# A stamp covers the output too, so that a deleted or overwritten program is built again.
output_in() { checksum "$@" -path "*/bin/$configuration/*" -iname 'colo*'; }

case $scope in
  solution) target=ColoOperator.sln inputs=(src tests) outputs=(src tests) ;;
  programs) target=eng/programs.slnf inputs=(src) outputs=("${programs[@]}") ;;
  *) echo "usage: eng/build.sh [programs]" >&2; exit 2 ;;
esac

mkdir -p artifacts/ui

# The sources are read before the build, so that an edit during it is not missed.
sources=$(sources_in "${inputs[@]}") program_sources=$(sources_in src)
[[ $(cat "$stamps/$scope" 2>/dev/null) != "$sources $(output_in "${outputs[@]}")" ]] || exit 0

eng/deps.sh build
mkdir -p "$stamps"
echo "building the $scope ($configuration)"
# These settings save the CPU time that the compiler's runtime would spend on profiling its code and on keeping its heap small.
export DOTNET_TieredPGO=0 DOTNET_TC_CallCountThreshold=0x400 DOTNET_EnableWriteXorExecute=0
export DOTNET_GCDynamicAdaptationMode=0 DOTNET_gcConcurrent=0
if ! dotnet build "$target" -c "$configuration" -v quiet -nologo -clp:NoSummary >artifacts/build.log 2>&1; then
  cat artifacts/build.log >&2
  echo "build failed (artifacts/build.log)" >&2
  exit 1
fi
echo "$sources $(output_in "${outputs[@]}")" >"$stamps/$scope"
echo "$program_sources $(output_in "${programs[@]}")" >"$stamps/programs"
echo "built ($configuration) in $SECONDS s"
