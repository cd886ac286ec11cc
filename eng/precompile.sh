#!/usr/bin/env bash
# Builds artifacts/runtime: a copy of the .NET runtime in which the framework, the packages and the product are one ReadyToRun image.
# Programs use it if DOTNET_ROOT names it. The tests start hundreds of processes, and each would compile the same methods again.
# Separate images save much less, because generic code that spans assemblies, such as every async method, fits in none of them.
#
#   eng/precompile.sh           builds it, unless it matches the built programs
#   eng/precompile.sh --check   only succeeds if it matches
#
# INSTRUCTION_SET (default: native) names the processor. One that lacks any of its instructions ignores the whole image, without a message.
set -euo pipefail
shopt -s extglob
cd "$(dirname "$0")/.."

framework() { dotnet --list-runtimes | sed -nE "s|^$1 (11\.[^ ]+) \[(.*)\]|\2/\1|p" | tail -n 1; }

core=$(framework Microsoft.NETCore.App)
web=$(framework Microsoft.AspNetCore.App)
readonly core web installed=${core%/shared/*} runtime=artifacts/runtime bin=bin/${CONFIGURATION:-Release}/net11.0

# The assemblies that the programs load. One that is missing here still works, but starts slower. The first of each name counts.
list_assemblies() {
  # KubernetesClient takes minutes to compile, and the programs use little of it.
  printf '%s\n' src/Colo.{Agent,Operator,VmKeeper}/"$bin"/!(KubernetesClient).dll src/Colo.Cli/"$bin"/!(KubernetesClient|Microsoft.*).dll \
    "$core"/System.{Private.{CoreLib,Uri},Collections{,.Concurrent},ComponentModel,Console,Formats.Asn1}.dll \
    "$core"/System.Diagnostics.{DiagnosticSource,Process}.dll \
    "$core"/System.{IO.Pipelines,Linq,Memory,Net.{Http,NameResolution,Primitives,Security,Sockets},Runtime{,.InteropServices}}.dll \
    "$core"/System.{Security.Cryptography,Text.{Encodings.Web,Json,RegularExpressions},Threading{,.Channels}}.dll \
    "$web"/Microsoft.AspNetCore{,.{Connections,Hosting,Routing}*,.Http{,.Abstractions,.Features},.Server.Kestrel{,.Core,*Sockets}}.dll \
    "$core"/Microsoft.Extensions.!(Caching*|FileProviders*).dll \
    "$web"/Microsoft.Extensions.{Configuration,{DependencyInjection,Diagnostics,Hosting,Options}*}.dll \
    "$web"/Microsoft.Extensions.{Features,Logging{,.Configuration,.Console},ObjectPool}.dll |
    awk -F / '!seen[$NF]++'
}

mapfile -t assemblies < <(list_assemblies)
readonly instruction_set=${INSTRUCTION_SET:-native}
stamp="$instruction_set $(cat eng/precompile.sh "${assemblies[@]}" src/Colo.Operator/"$bin"/KubernetesClient.dll | sha1sum)"
[[ $(cat "$runtime/stamp" 2>/dev/null) != "$stamp" ]] || exit 0
[[ ${1:-} != --check ]] || exit 1

echo "precompiling the programs"
compiler=$(dotnet msbuild eng/crossgen -restore -t:FindCompiler -getProperty:Compiler -p:NuGetAudit=false)
rm -rf "$runtime"
mkdir -p "$runtime"/{input,shared/Microsoft.{NETCore,AspNetCore}.App}
for folder in "$installed/host" "$core" "$web"; do cp -rL "$folder" "$runtime${folder#"$installed"}"; done
cp "${assemblies[@]}" "$runtime/input"
readonly target=$runtime${core#"$installed"}
# The compiler would spend CPU time on keeping its heap small.
export DOTNET_GCDynamicAdaptationMode=0 DOTNET_gcConcurrent=0
"$compiler" "$runtime"/input/*.dll -o "$target/colo.r2r.dll" -O --composite --inputbubble --instruction-set "$instruction_set" \
  --type-validation SkipTypeValidation -r "src/Colo.Operator/$bin/*.dll" -r "$core/*.dll" -r "$web/*.dll" >/dev/null
rm -r "$runtime/input"

# .NET prefers the framework's assembly to a program's own copy if the framework declares a higher version.
jq '(.targets[][] | select(.runtime) | .runtime) +=
      ($ARGS.positional | map({key: ., value: {assemblyVersion: "999.0.0.0", fileVersion: "999.0.0.0"}}) | from_entries)' \
  --args "${assemblies[@]##*/}" <"$core/Microsoft.NETCore.App.deps.json" >"$target/Microsoft.NETCore.App.deps.json"
# Generating code for regular expressions and reflection does not pay off in a process that lives for seconds.
jq '.runtimeOptions.configProperties += {"System.Runtime.CompilerServices.RuntimeFeature.IsDynamicCodeSupported": false,
      "System.Diagnostics.Tracing.EventSource.IsSupported": false}' \
  "$core/Microsoft.NETCore.App.runtimeconfig.json" >"$target/Microsoft.NETCore.App.runtimeconfig.json"
echo "$stamp" >"$runtime/stamp"
echo "precompiled the programs in $SECONDS s"
