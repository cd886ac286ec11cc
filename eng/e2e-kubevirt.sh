#!/usr/bin/env bash
# `make e2e-kubevirt KUBEVIRT=FOLDER`: runs KubeVirt's VMs on claims of the test cluster. docs/kubevirt.md describes the folder.
# It takes the arguments and variables of eng/e2e.sh.
set -euo pipefail

fail() { echo "make e2e-kubevirt: $1 (see docs/kubevirt.md)" >&2; exit 2; }
[[ -n ${KUBEVIRT:-} ]] || fail "set KUBEVIRT to a folder with kubevirt-operator.yaml and KubeVirt's image archives"
[[ -f $KUBEVIRT/kubevirt-operator.yaml ]] || fail "$KUBEVIRT has no kubevirt-operator.yaml"
archives=("$KUBEVIRT"/*.tar)
[[ -f ${archives[0]} ]] || fail "$KUBEVIRT has no image archives (*.tar)"

COLO_KUBEVIRT=$(realpath -- "$KUBEVIRT")
export COLO_KUBEVIRT SCENARIO=${SCENARIO:-*.KubeVirtTests.*}
exec "$(dirname "$0")/e2e.sh" "$@"
