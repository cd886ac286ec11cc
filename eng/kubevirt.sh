#!/usr/bin/env bash
# `make kubevirt`: checks the VirtualMachine of docs/kubevirt.md against KubeVirt's API. The KubeVirt project generates TypeScript types from
# its OpenAPI schema and publishes them. The TypeScript compiler then finds unknown fields, missing fields and wrong types.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly work=artifacts/kubevirt
command -v npm >/dev/null || { echo "make kubevirt needs npm" >&2; exit 1; }
mkdir -p $work
npm install --prefix $work --silent --ignore-scripts --legacy-peer-deps @kubevirt-ui/kubevirt-api@1.4.0 typescript@5.6.3 yaml@2.6.1

# Reads YAML, and prints the compiler's errors for it.
errors_of() {
  {
    echo "import { V1VirtualMachine } from '@kubevirt-ui/kubevirt-api/kubevirt/models/V1VirtualMachine';"
    echo "export const vm: V1VirtualMachine = $($work/node_modules/.bin/yaml --json --single);"
  } >$work/vm.ts
  $work/node_modules/.bin/tsc --noEmit --skipLibCheck --target es2020 --moduleResolution node $work/vm.ts || true
}

manifest=$(sed -n '/^apiVersion: kubevirt.io/,/^```/p' docs/kubevirt.md | sed '$d')
errors=$(errors_of <<<"$manifest")
[[ -z $errors ]] || { echo "$errors"; echo "0 passed, 1 failed"; exit 1; }
errors_of <<<"${manifest/evictionStrategy/evictStrategy}" | grep -q evictStrategy ||
  { echo "a misspelled field was accepted"; echo "1 passed, 1 failed"; exit 1; }
echo "2 passed, 0 failed"
