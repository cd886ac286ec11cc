#!/usr/bin/env bash
# Builds the web page of src/ui into artifacts/ui, from where the next build of coloctl copies it.
#
#   eng/ui.sh           builds it
#   eng/ui.sh lint      lints it and checks its types
#   eng/ui.sh format    formats it
#   eng/ui.sh test      runs its tests in Chromium, after `make ui`. With CI=true, it omits those in tests/rare
set -euo pipefail
cd "$(dirname "$0")/.."
readonly out=$PWD/artifacts/ui
# shellcheck source=eng/npm.sh
. eng/npm.sh src/ui

write_licences() {
  local file
  for file in preact/LICENSE @xterm/{xterm,addon-fit}/LICENSE @novnc/novnc/{LICENSE.txt,AUTHORS,docs/LICENSE.MPL-2.0,vendor/pako/LICENSE}; do
    printf '\n==== %s ====\n\n' "$file"
    cat "node_modules/$file"
  done
}

case ${1:-} in
  "")
    rm -rf "$out"
    esbuild main.tsx --bundle --splitting --format=esm --minify --legal-comments=eof --log-level=warning --outdir="$out"
    cp index.html icon.svg "$out"
    write_licences >"$out/licences.txt"
    ;;
  lint)
    biome check --error-on-warnings
    tsc
    ;;
  format) biome check --write ;;
  test)
    tests=(tests/*.test.ts)
    [[ ${CI:-} == true ]] || tests+=(tests/rare/*.test.ts)
    node --test --test-concurrency=1 --test-reporter=spec "${tests[@]}"
    ;;
  *) die "usage: eng/ui.sh [lint|format|test]" ;;
esac
