#!/usr/bin/env bash
# The demo of a protected VM (`make run-vm`). A client holds a TCP connection to a Linux guest and stores records on its disk. The node of
# the VM is killed, the connection continues, and the VM protects itself again. Everything runs in a network namespace of its own.
#
#   ROUNDS=N     number of nodes that are killed, the primary's and the secondary's in turn (default 1)
#   MEASURE=0    leaves out the step that only measures
#   TMPDIR=DIR   parent of its working directory (default /var/tmp)
#
# The exit status is 0 if every check passed. Otherwise it is 1, and the last line names the check.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin:/sbin

if [[ ${1:-} != --inside ]]; then
  eng/deps.sh
  COLO_QEMU=$(eng/qemu.sh)
  eng/build.sh programs
  if eng/precompile.sh --check 2>/dev/null; then export DOTNET_ROOT=$PWD/artifacts/runtime; fi
  # All processes of the demo end with the first one of their PID namespace.
  namespaces=(--net --pid --mount-proc --kill-child)
  [[ $(id -u) == 0 ]] || namespaces+=(--map-root-user)
  COLO_QEMU=$COLO_QEMU exec unshare "${namespaces[@]}" eng/demo-vm.sh --inside
fi

work=$(mktemp -d "${TMPDIR:-/var/tmp}/colo-vm.XXXX")
readonly work rounds=${ROUNDS:-1} guest=10.77.0.10 coloctl=src/Colo.Cli/bin/${CONFIGURATION:-Release}/net11.0/coloctl
# The waits below end by progress, so coloctl needs no limit of its own.
readonly no_limit=(--timeout 24h)
current=Start records=0 table=()

local_() { "$coloctl" local "$@" --dir "$work/state"; }
vm() { local_ vm status -o json | jq -r ".status.$1"; }
uri_of() { local_ status "$1" -o json | jq -r .status.endpoint.uri; }
accelerator() { pgrep -af -- '-accel ' | grep -oP -m 1 -- '-accel \K\w+'; }
now_ms() { local t=${EPOCHREALTIME/[.,]/}; echo $((t / 1000)); }
fail() { current="$current: $*"; exit 1; }

# step TITLE begins a step, and done_ RESULT ends it.
step() { current=$1 started=$(now_ms); printf '\n\033[1m%s\033[0m\n' "$1"; }
done_() { table+=("$(printf '%-60s ok %7d ms' "$current" $(($(now_ms) - started)))"); printf '  ok: %s\n' "$1"; }

# Call this before `down`, which deletes the working directory of each QEMU.
save_logs_of_qemu() {
  local pid
  for pid in $(pgrep -f -- '-accel '); do
    ps -o pid,time,stat "$pid"
    tail -n 20 "/proc/$pid/cwd/"{errors,console.log} | tee "$work/qemu-$pid.log" | cut -c1-220
  done
}

clean_up() {
  local status=$?
  printf '\n'
  printf '  %s\n' "${table[@]}"
  if ((status == 0)); then
    local_ down --delete-data >/dev/null && rm -rf "$work" && echo "The demo passed."
  else
    tail -n 15 "$work/state/control.log" 2>/dev/null | cut -c1-220 || true
    save_logs_of_qemu || true
    local_ down >/dev/null 2>&1 || true
    printf '\nIts files are in %s.\nThe demo FAILED: %s\n' "$work" "$current" >&2
    exit 1
  fi
}

# Sends a line on the one connection, and puts the reply into $answer.
ask() { echo "$*" >&3 && read -r -t 120 answer <&3 || fail "the connection has died"; }

# Stores records while the command succeeds. $longest is the longest wait for an answer.
store_while() {
  local start took
  longest=0
  while "$@"; do
    start=${EPOCHREALTIME/[.,]/} # now_ms would add a fork to each answer
    ask records $((records + 1))
    [[ $answer == "records $((records + 1))" ]] || fail "the guest answered '$answer'"
    records=$((records + 1)) took=$(((${EPOCHREALTIME/[.,]/} - start) / 1000))
    longest=$((took > longest ? took : longest))
  done
}
fewer_than() { ((records < $1)); }
runs() { kill -0 "$1" 2>/dev/null; }

# Runs a command in the background while the client stores records.
under_load() {
  "$@" &
  store_while runs $!
  wait $! || fail "$1 failed"
}

# Prints the time of an answer, and requires that 30 of them take at least $1 checkpoints. A busy machine can cost the VM its secondary,
# and answers need no checkpoint then. So the measurement is repeated if the secondary has changed.
time_answers() {
  local before secondary start took
  for _ in {1..5}; do
    under_load wait_until 'phase == "Protected"'
    secondary=$(vm record.secondary.token) before=$(vm 'checkpoint.sequence // 0') start=$(now_ms)
    store_while fewer_than $((records + 30))
    took=$(($(now_ms) - start))
    patience=30 wait_until "checkpoint.sequence >= $((before + $1)) or .status.record.secondary.token != $secondary" ||
      fail "30 answers have left with fewer than $1 checkpoints"
    if [[ $(vm record.secondary.token) == "$secondary" ]]; then
      echo "  an answer takes $((took / 30)) ms"
      return
    fi
    echo "  the VM has lost its secondary, so the measurement is repeated"
  done
  fail "the VM has lost its secondary during each of five measurements"
}

# Starting coloctl takes a core, so the client pauses for it. The status then shows the checkpoint of the last answer.
measure() {
  local pauses=() times=() start
  for _ in {1..9}; do
    start=$(now_ms)
    store_while fewer_than $((records + 30))
    times+=($((($(now_ms) - start) / 30)))
    pauses+=("$(vm checkpoint.lastPause)")
  done
  echo "  answers, each the mean of 30 in ms: ${times[*]}"
  echo "  pauses of checkpoints: ${pauses[*]}"
  ps -e -o rss=,args= | awk '/ -[a]ccel / { printf "  memory of the %s: %d MiB\n", /-incoming/ ? "secondary" : "primary", $1 / 1024 }'
}

# Nothing listens on port 9, so the guest's answer is a refusal. The address follows from its MAC address.
answers_ipv6() { [[ $(LC_ALL=C timeout 4 bash -c ': </dev/tcp/fe80::5054:ff:fe77:10%lan/9' 2>&1) == *refused* ]]; }
require_ipv6() { wait_for answers_ipv6 || fail "the guest does not answer over IPv6"; }

# Prints the states of the volumes and the VM, and how much the guest has written to its console.
progress() {
  local pid
  for kind in "" vm; do
    local_ $kind status -o json | jq -c '.. | objects | select(has("phase")) | [.phase, .reason, .resync.percent]' || true
  done
  for pid in $(pgrep -f -- '-accel '); do stat -c %s "/proc/$pid/cwd/console.log" || true; done
}

# wait_for COMMAND...: polls until it succeeds. It gives up after $patience polls without a new state. The limit counts polls instead of
# seconds, because they slow down with everything else on a busy machine. Endless changes, such as a guest that keeps printing, are no
# progress either.
wait_for() {
  local left=${patience:-120} state
  local -A seen=()
  until "$@"; do
    sleep 1
    state="state $(progress 2>/dev/null)"
    [[ -n ${seen[$state]:-} ]] || left=${patience:-120}
    seen[$state]=1
    ((--left > 0 && ${#seen[@]} < 300)) || return 1
  done
}

holds() { [[ $(vm "$1") == true ]]; }
wait_until() { wait_for holds "$1"; }

has_ended() { ! runs "$1"; }

# Runs a command of coloctl for as long as there is progress.
while_progressing() {
  local_ "$@" "${no_limit[@]}" &
  local pid=$!
  wait_for has_ended $pid || { echo "coloctl local $* makes no progress" >&2; return 1; }
  wait $pid
}

connect() { { exec 3<>"/dev/tcp/$guest/7"; } 2>/dev/null; }

trap clean_up EXIT
trap 'fail interrupted' INT TERM
ip link set lo up
ip link add lan address 02:00:00:00:00:01 up type bridge
ip address add 10.77.0.1/24 dev lan

step "Start two nodes, and fill two volumes with a Linux guest"
eng/vm-guest/make.sh "$work"
for disk in boot data; do
  echo "--- {apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {name: $disk}, spec: {size: 32Mi, buffer: {sizeLimit: 64Mi}}}"
done >"$work/volumes.yaml"
while_progressing up -f "$work/volumes.yaml" >/dev/null
for disk in boot data; do qemu-img convert -n -f raw -O raw "$work/$disk.img" "$(uri_of "$disk")"; done
done_ "both volumes are Protected"

step "Boot the VM"
cat >"$work/vm.yaml" <<'YAML'
apiVersion: colo.dev/v1alpha1
kind: ProtectedVirtualMachine
metadata: {name: demo}
spec:
  memory: 128Mi
  hardwareVersion: 2
  disks: [{name: boot, volume: boot}, {name: data, volume: data}]
  networks: [{name: lan, bridge: lan, mac: "52:54:00:77:00:10"}]
  protection: {mode: Lockstep, suspended: true, checkpointInterval: 10s, comparePackets: false}
YAML
while_progressing vm up -f "$work/vm.yaml" >/dev/null
wait_for connect || fail "the guest does not answer"
ask boot
boot=$answer
require_ipv6
done_ "a client has a TCP connection to the guest"

step "Start the secondary VM, and store records"
sed -i 's/suspended: true/suspended: false/' "$work/vm.yaml"
under_load while_progressing vm up -f "$work/vm.yaml"
time_answers 30
require_ipv6
done_ "$records records, each answered after an fsync in the guest"

if [[ ${MEASURE:-} != 0 ]]; then
  step "Measure the pair"
  measure
  done_ "with $(accelerator) and 128 MiB"
fi

for ((round = 1; round <= rounds; round++)); do
  role=$( ((round % 2)) && echo primary || echo secondary)
  node=$(vm "record.$role.node")
  step "Kill $node, which runs the $role VM"
  under_load local_ vm kill-node "$node"
  pause=$longest
  store_while fewer_than $((records + 20))
  ask boot
  [[ $answer == "$boot" ]] || fail "the guest has booted again"
  require_ipv6
  done_ "the same connection continues after a pause of $((pause > longest ? pause : longest)) ms. $(vm message)"

  step "Bring $node back, and protect the VM again"
  local_ start-agent "$node" >/dev/null
  under_load wait_until 'phase == "Protected"'
  done_ "clients waited $longest ms at most. $(vm message)"
  store_while fewer_than $((records + 20))
done

step "Compare the packets of both VMs instead of holding them"
secondary=$(vm record.secondary.token)
sed -i 's/comparePackets: false/comparePackets: true/' "$work/vm.yaml"
under_load while_progressing vm up -f "$work/vm.yaml"
under_load wait_until "record.secondary.token != $secondary and .status.phase == \"Protected\""
time_answers 0
# The two guests choose different sequence numbers for a new connection.
connect || fail "the guest accepts no new connection"
for _ in 1 2; do
  under_load wait_until 'phase == "Protected"'
  under_load while_progressing vm failover
  store_while fewer_than $((records + 20))
done
done_ "a new connection continues after two failovers"

step "Shut the guest down, and check its disk"
local_ vm status
while_progressing vm down
qemu-img convert -f raw -O raw "$(uri_of data)" "$work/after.img"
e2fsck -fn "$work/after.img" >"$work/e2fsck.out" 2>&1 || fail "e2fsck found errors (see $work/e2fsck.out)"
cmp -s <(debugfs -R 'cat /records' "$work/after.img" 2>/dev/null) <(seq -f 'records %.0f' "$records") || fail "records are missing or repeated"
done_ "e2fsck is clean, and each of the $records answered records is on the disk once"
