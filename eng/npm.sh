# shellcheck shell=bash
# . eng/npm.sh FOLDER - enters the folder, installs its locked npm packages, and puts their programs into PATH.
die() { echo "error: $*" >&2; exit 2; }

if ! command -v npm >/dev/null || ! node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; then
  die "Node.js 26 or later and npm are needed: https://nodejs.org/en/download"
fi
cd "$1" || exit
PATH=$PWD/node_modules/.bin:$PATH
if ! cmp -s package-lock.json node_modules/.installed; then
  npm ci --include=dev --no-audit --no-fund
  cp package-lock.json node_modules/.installed
fi
