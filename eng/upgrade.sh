#!/usr/bin/env bash
# `make upgrade`: builds an older commit, creates and fills a volume with it, and starts this version on the same directory. The volume must
# keep its data and become Protected without a full copy. This runs twice: after an orderly stop of the old agents, and after SIGKILL.
#
#   eng/upgrade.sh [COMMIT]     the default is the last commit whose records have no ID
set -euo pipefail
cd "$(dirname "$0")/.."

readonly commit=${1:-320686eb}
readonly old_tree=$PWD/artifacts/upgrade/$commit
readonly old=$old_tree/bin/coloctl new=$PWD/src/Colo.Cli/bin/${CONFIGURATION:-Release}/net10.0/coloctl
work=$(mktemp -d)

build_old() {
  [[ ! -x $old ]] || return 0
  echo "building $commit"
  mkdir -p "$old_tree"
  git archive "$commit" | tar -x -C "$old_tree"
  for project in Colo.Agent Colo.Cli; do
    dotnet publish "$old_tree/src/$project" -p:RunAnalyzers=false -o "$old_tree/bin" -v quiet -nologo
  done
}

# disk COLOCTL COMMAND: runs a command of qemu-io on the volume.
disk() {
  qemu-io -f raw -c "$2" -c flush "$("$1" local status --dir "$state" -o json | jq -r .status.endpoint.uri)" >/dev/null
}

adopt() {
  state=$work/$1
  "$old" local up --dir "$state" -f "$work/volume.yaml" >/dev/null
  disk "$old" 'write -P 0x5a 0 48M'
  if [[ $1 == killed ]]; then
    for node in node-b node-a; do "$old" local stop-agent "$node" --kill --dir "$state" >/dev/null; done
  fi
  "$old" local down --keep-data --dir "$state" >/dev/null
  find "$state" -name '*.log' -delete

  # An automatic verify would block the one below, or repair a difference before it.
  sed 's/^spec: {/&verify: {interval: 0s}, /' "$work/volume.yaml" >"$work/upgraded.yaml"
  "$new" local up --timeout 1m --dir "$state" -f "$work/upgraded.yaml" >/dev/null
  cat "$state"/node-?/agent.log >"$work/log"
  grep 'attached, resync' "$work/log"
  if grep -q 'resync Full' "$work/log"; then return 1; fi
  disk "$new" 'read -P 0x5a 0 48M'
  "$new" local verify --dir "$state"
  "$new" local switchover --dir "$state" >/dev/null
  disk "$new" 'read -P 0x5a 0 48M'
  "$new" local down --dir "$state" >/dev/null
  echo "ok: the volume was adopted after the old agents were $1"
}

clean_up() {
  (($? == 0)) || { echo "FAILED; the files are in $work" >&2; "$new" local down --keep-data --dir "${state:-$work}" >/dev/null; exit 1; }
  rm -rf "$work"
}

trap clean_up EXIT
build_old
cat >"$work/volume.yaml" <<YAML
apiVersion: colo.dev/v1alpha1
kind: ReplicatedVolume
metadata: {name: upgraded}
spec: {size: 256Mi, buffer: {sizeLimit: 128Mi}}
YAML
adopt stopped
adopt killed
