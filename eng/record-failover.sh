#!/usr/bin/env bash
# Records docs/images/failover.svg: a terminal in which the primary's agent is killed under a writing guest. The commands really run.
set -euo pipefail
repo=$(cd "$(dirname "$0")/.." && pwd)
readonly repo reading_seconds=3

# Prints a command after a prompt, runs it, and gives the viewer time to read.
show() {
  printf '\033[32m$\033[0m \033[1m%s\033[0m\n' "$1"
  eval "$1"
  sleep "$reading_seconds"
}

# guest write|check: a client that notes each acknowledged write, and later reads them all back.
guest() {
  local uri count=()
  uri=$(coloctl local status -o json | jq -r .status.endpoint.uri)
  [[ $1 == check ]] || count=(50000)
  /usr/bin/python3 "$repo/eng/demo-guest.py" "$1" "$uri" 0 $((128 << 20)) "${count[@]}" journal
}

play() {
  show 'coloctl local status | grep -e Phase: -e Primary:'
  show 'guest write &   # an NBD client that notes each acknowledged write'
  show 'coloctl local stop-agent node-a --kill'
  show 'wait $!'
  show 'guest check'
  show 'coloctl local status | grep -e Phase: -e Primary:'
  touch played
}

record() {
  "$repo/eng/deps.sh" recording
  "$repo/eng/build.sh" programs
  PATH=$repo/src/Colo.Cli/bin/Release/net11.0:$PATH
  work=$(mktemp -d /tmp/colo.XXX)
  cd "$work"
  export XDG_STATE_HOME=$work
  trap 'coloctl local down --delete-data; rm -r "$work"' EXIT
  coloctl local up -f "$repo/config/samples/volume.yaml"
  termtosvg record failover.cast --screen-geometry 80x14 --command "'$repo/eng/record-failover.sh' play"
  [[ -e played ]] || { cat failover.cast; echo "a command failed" >&2; exit 1; }
  grep -q "reconnects=[1-9]" failover.cast || { echo "the guest had finished before the kill" >&2; exit 1; }
  termtosvg render failover.cast "$repo/docs/images/failover.svg" --template window_frame --loop-delay 8000
}

if [[ ${1:-} == play ]]; then play; else record; fi
