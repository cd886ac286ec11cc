#!/usr/bin/env bash
# Replaces the assemblies of the built agent, operator and coloctl with ReadyToRun versions. The tests start these programs hundreds of
# times, and each start would compile the same methods again. The next build restores the plain assemblies.
#
# Results are cached by content in ~/.cache/colo-operator/precompiled. The runtime checks code that was inlined from another assembly,
# so an entry stays valid if only its dependencies change.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly cache=${XDG_CACHE_HOME:-$HOME/.cache}/colo-operator/precompiled
compiler=$(dotnet msbuild eng/crossgen -restore -t:FindCompiler -getProperty:Compiler -p:NuGetAudit=false)

framework() { dotnet --list-runtimes | sed -nE "s|^$1 (10\.[^ ]+) \[(.*)\]|\2/\1|p" | tail -n 1; }

entry_of() { echo "$cache/$(cat - "$1" <<<"$compiler" | sha1sum | cut -d ' ' -f 1)"; }

precompile() {
  local assembly=$1 entry
  entry=$(entry_of "$assembly")
  # A link marks an assembly that is itself a result.
  [[ ! -L $entry ]] || return 0
  if [[ ! -f $entry ]]; then
    "$compiler" "$assembly" -o "$entry.$$" -O --opt-cross-module '*' --non-local-generics-module '*' -r "${assembly%/*}/*.dll" \
      -r "$(framework Microsoft.NETCore.App)/*.dll" -r "$(framework Microsoft.AspNetCore.App)/*.dll" >/dev/null
    ln -sf "$entry" "$(entry_of "$entry.$$")"
    mv "$entry.$$" "$entry"
  fi
  touch "$entry"
  cp "$entry" "$assembly.new"
  # A new time would make the next build compile the projects that refer to it.
  touch -r "$assembly" "$assembly.new"
  mv "$assembly.new" "$assembly"
}

mkdir -p "$cache"
for assembly in src/Colo.{Agent,Operator,Cli}/bin/"${CONFIGURATION:-Release}"/net10.0/*.dll; do
  # It takes minutes to compile, and the programs use little of it.
  [[ $assembly == */KubernetesClient.dll ]] || precompile "$assembly"
done
find "$cache" \( -type f -mtime +7 -o -xtype l -mtime +7 \) -delete
echo "precompiled the programs in $SECONDS s"
