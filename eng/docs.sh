#!/usr/bin/env bash
# Builds docs/ as a site with search in artifacts/docs, and checks the links of the whole repository.
#
#   eng/docs.sh            lints eng/site, builds the site and checks the links
#   eng/docs.sh serve      builds the site and serves it at http://localhost:4173
#   eng/docs.sh install    only installs the npm packages
#   eng/docs.sh format     formats eng/site
#
# DOCS_BASE is the path under which a server offers the site (default: /).
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=eng/npm.sh
. eng/npm.sh eng/site

case ${1:-} in
  "")
    biome check --error-on-warnings
    tsc
    vitepress build
    node check-links.ts
    ;;
  serve)
    vitepress build
    # The server of VitePress would listen on all addresses.
    exec vite preview --outDir ../../artifacts/docs --base "$(tr -s / <<<"/${DOCS_BASE:-}/")" --port 4173 --strictPort
    ;;
  install) ;;
  format) biome check --write ;;
  *) die "usage: eng/docs.sh [serve|install|format]" ;;
esac
