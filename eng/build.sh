#!/usr/bin/env bash
# Builds the solution and keeps the log in artifacts/build.log. Warnings are errors.
set -euo pipefail
cd "$(dirname "$0")/.."

configuration=${CONFIGURATION:-Release}
eng/deps.sh build
mkdir -p artifacts
start=$SECONDS
echo "building the solution ($configuration)"
if ! dotnet build ColoOperator.sln -c "$configuration" -v quiet -nologo -clp:NoSummary >artifacts/build.log 2>&1; then
  cat artifacts/build.log >&2
  echo "build failed (artifacts/build.log)" >&2
  exit 1
fi
echo "built ($configuration) in $((SECONDS - start)) s"
