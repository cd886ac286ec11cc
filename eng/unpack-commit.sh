#!/usr/bin/env bash
# Unpacks a commit into artifacts/upgrade/COMMIT, and lets it build and run with this checkout's .NET.
#
#   eng/unpack-commit.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/.."

major_in() { sed -nE 's|.*<TargetFramework>net([0-9]+).*|\1|p' "$1/Directory.Build.props"; }

readonly tree=artifacts/upgrade/$1
mkdir -p "$tree"
git archive "$1" | tar -x -C "$tree"
old=$(major_in "$tree") new=$(major_in .)
cp global.json "$tree"
find "$tree" -name packages.lock.json -delete
sed -i 's|<TreatWarningsAsErrors>true|<TreatWarningsAsErrors>false|; /<RestoreLockedMode/d' "$tree/Directory.Build.props"
# The scripts name the framework's folder, and search for its runtime.
find "$tree" \( -name '*.props' -o -name '*.sh' \) -exec sed -i -E "s/net$old\.0/net$new.0/g; s/([(^])$old\\\\\./\1$new\\\\./" {} +
