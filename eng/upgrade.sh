#!/usr/bin/env bash
# `make upgrade`: builds the previous release, fills a volume with it, and starts this version on the same directory. The volume must
# keep every byte and become Protected without a full copy. This runs once for each state in which the release can leave a volume.
# StoredFolderTests covers the files of earlier releases.
#
#   eng/upgrade.sh [COMMIT]     the default is the previous release
#
# STATES limits the run to some of the states below.
set -euo pipefail
cd "$(dirname "$0")/.."

readonly new=$PWD/src/Colo.Cli/bin/${CONFIGURATION:-Release}/net11.0/coloctl size=256M timed_out=3
readonly all_states='clean killed degraded degraded-killed checkpoint checkpoint-killed checkpoint-alone snapshot mixed checksums vm'
read -ra states <<<"${STATES:-$all_states}"
readonly commit=${1:-615fe893}
work=$(mktemp -d)
passed=0

# Runs a command of the version that $coloctl names.
local_() { "$coloctl" local "$@" --dir "$directory/state"; }
uri() { local_ status -o json | jq -r .status.endpoint.uri; }

# write PATTERN OFFSET LENGTH: writes to the volume, and to the file that says what it must contain.
write() {
  for target in "$(uri)" "$directory/expected"; do qemu-io -f raw -c "write -P $*" -c flush "$target" >/dev/null; done
}

expect() { qemu-img compare -q -f raw -F raw "$directory/$1" "$(uri)" || { echo "the volume differs from $directory/$1" >&2; return 1; }; }

# An automatic verify would block the one below, or repair a difference before it.
manifest() {
  local spec="size: ${size}i, buffer: {sizeLimit: 128Mi}, verify: {interval: 0s}"
  [[ $state != checkpoint* ]] || spec+=", checkpoint: {interval: 0s}, failover: {policy: Manual, recoveryPoint: LastCheckpoint}"
  echo "{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {name: upgraded}, spec: {$spec}}" >"$directory/volume.yaml"
  echo "$directory/volume.yaml"
}

kill_agents() { for node in "$@"; do local_ stop-agent "$node" --kill; done; }

leave_volume() {
  coloctl=$old
  truncate --size "$size" "$directory/expected"
  local_ up -f "$(manifest)"
  write 0x5a 0 48M
  case $state in
    degraded*) kill_agents node-b ;;
    checkpoint*)
      local_ checkpoint
      cp "$directory"/{expected,checkpoint}
      ;;
  esac
  write 0x6b 40M 16M
  write 0x7c 255M 1M
  # If a primary outlives its secondary, a resync follows, which ends with a new checkpoint.
  case $state in
    killed) kill_agents node-b node-a ;;
    degraded-killed | checkpoint-alone) kill_agents node-a ;;
    checkpoint) local_ stop-agent node-a ;;
    checkpoint-killed) kill_agents node-a node-b ;;
  esac
  local_ down --keep-data
  find "$directory/state" -name '*.log' -delete
}

adopt_volume() {
  coloctl=$new
  local_ up --timeout 2m -f "$(manifest)"
  cat "$directory"/state/node-?/agent.log >"$directory/log"
  grep 'attached, resync' "$directory/log"
  if grep -q 'resync Full' "$directory/log"; then return 1; fi
  expect expected
  local_ verify
  if [[ $state == checkpoint* ]]; then
    local_ failover --recovery-point LastCheckpoint
    expect checkpoint
  else
    local_ switchover
    expect expected
  fi
  if [[ $state == clean ]]; then expect_checksums; else no_alarm; fi
  local_ down --delete-data
}

# The primary's disk is gone, so the checkpoint can only come from the buffers that the old secondary has left.
adopt_checkpoint() {
  local uid end=$((SECONDS + 60))
  coloctl=$new
  rm -r "$directory"/state/node-a/pools
  local_ up --timeout 0s -f "$(manifest)" || (($? == timed_out))
  uid=$(jq -r '.volumes[0].uid' "$directory/state/state.json")
  # The control loop refuses until it has heard from the agents.
  until local_ failover --recovery-point LastCheckpoint --force --accept-data-loss "$uid"; do
    ((SECONDS < end)) || return 1
    sleep 0.2
  done
  local_ wait --serving --primary node-b
  expect checkpoint
  local_ down --delete-data
}

# A snapshot copies nothing. It survives a rollback to the release.
adopt_for_snapshot() {
  coloctl=$new
  local_ up --timeout 2m -f "$(manifest)"
  local_ snapshot create --name before
  cp "$directory"/{expected,before}
  (($(du -ck "$directory"/state/node-?/pools/*/*/snapshot-*.layer | tail -n 1 | cut -f 1) < 1024))
  write 0x11 8M 4M
  local_ down --keep-data
  coloctl=$old
  local_ up --timeout 2m -f "$(manifest)"
  local_ snapshot create --name by-the-release
  write 0x22 10M 4M
  local_ down --keep-data
  coloctl=$new
  local_ up --timeout 2m -f "$(manifest)"
  expect expected
  local_ verify
  local_ snapshot revert before
  expect before
  local_ down --delete-data
}

# During an upgrade node-b runs this version beside the release. Each of them is killed as the primary, and must catch up.
crash_mixed_pair() {
  local node pattern=0x31
  coloctl=$old
  cat >"$directory/agent" <<EOF
#!/bin/bash
[[ \$* == */node-b/* ]] && exec "${new%/Colo.Cli/*}/Colo.Agent/bin/${CONFIGURATION:-Release}/net11.0/colo-agent" "\$@"
exec "${old%/*}/colo-agent" "\$@"
EOF
  chmod +x "$directory/agent"
  export COLO_AGENT=$directory/agent
  truncate --size "$size" "$directory/expected"
  local_ up -f "$(manifest)"
  for node in node-a node-b; do
    write $((pattern++)) 0 48M
    write $((pattern++)) 100M 4k
    kill_agents $node
    local_ wait --serving --primary "$([[ $node == node-a ]] && echo node-b || echo node-a)"
    write $((pattern++)) 8M 4k
    local_ start-agent $node
    local_ wait --for Protected
    expect expected
    cmp "$directory"/state/node-?/pools/*/*/disk.raw
  done
  if grep 'term [23]: .*resync Full' "$directory"/state/node-?/agent.log; then return 1; fi
  local_ verify
  no_alarm
  coloctl=$new local_ down --delete-data
  unset COLO_AGENT
}

no_alarm() { if grep 'do not match their checksums' "$directory"/state/node-?/agent.log; then return 1; fi; }

is_covered() { local_ status -o json | jq -e '[.status.replicas[].checksums.coveredPercent] == [100, 100]' >/dev/null; }

# The copies get their checksums while they run. Then the guest does not see a damaged block of the primary.
expect_checksums() {
  local disk
  no_alarm
  eventually is_covered
  disk=$(echo "$directory/state/$(local_ status -o json | jq -r .status.currentPrimary)"/pools/*/*/disk.raw)
  dd if=/dev/zero of="$disk" bs=4k seek=1 count=1 conv=notrunc status=none
  expect expected
}

# A rollback: the release writes without updating the checksums, after this version was stopped or killed.
alternate_with_release() {
  local end pattern=0x41
  for end in stopped killed; do
    coloctl=$new
    local_ up --timeout 2m -f "$(manifest)"
    expect expected
    write $((pattern++)) 0 8M
    [[ $end == stopped ]] || kill_agents node-b node-a
    local_ down --keep-data
    coloctl=$old
    local_ up --timeout 2m -f "$(manifest)"
    write $((pattern++)) 4M 40M
    local_ down --keep-data
  done
  coloctl=$new
  local_ up --timeout 2m -f "$(manifest)"
  expect expected
  local_ verify
  expect_checksums
  local_ down --delete-data
}

vm_holds() { local_ vm status -o json | jq -e "$1" >/dev/null; }
pid_of() { find "$directory/state" -name "$1.pid" -exec grep -om 1 '^[0-9]*' {} +; }
console() { cat "/proc/$(pid_of qemu)/cwd/console.log"; }
counts() { [[ $(console) == *...* ]]; }

eventually() {
  local end=$((SECONDS + 60))
  until "$@"; do
    ((SECONDS < end)) || { echo "timed out: $*" >&2; return 1; }
    sleep 0.2
  done
}

# The release boots a guest that compares its disk with its memory. Everything but its QEMU is then replaced, as on a cluster.
migrate_vm_of_release() {
  export COLO_VM_ACCELERATOR=tcg COLO_QEMU
  COLO_QEMU=$(eng/qemu.sh) coloctl=$old
  as --32 -o "$directory/boot.o" tests/integration/Colo.Vm.Tests/counter.s
  ld -m elf_i386 -Ttext 0x7c00 -e 0x7c00 --oformat binary -o "$directory/boot.img" "$directory/boot.o"
  local_ up -f "$(manifest)"
  nbdcopy --flush "$directory/boot.img" "$(uri)"
  echo '{apiVersion: colo.dev/v1alpha1, kind: ProtectedVirtualMachine, metadata: {name: old}, spec: {memory: 32Mi, hardwareVersion: 2,
    disks: [{name: root, volume: upgraded}], networks: [{name: default}], cloudInit: {userData: "#cloud-config"}}}' >"$directory/vm.yaml"
  local_ vm up -f "$directory/vm.yaml"
  eventually counts

  kill -KILL "$(pid_of control)"
  kill_agents node-a node-b
  coloctl=$new
  local_ vm up -f "$directory/vm.yaml" --timeout 2m
  kill -KILL "$(pid_of keeper)"
  eventually vm_holds 'all(.status.conditions[]; .status == "True")'
  local_ vm migrate --upgrade
  eventually counts
  vm_holds '.status.record | .term == 2 and .primaryFailure == null'
  [[ $(console) != *[BX]* ]]
  local_ down --delete-data
}

clean_up() {
  local status=$?
  exec >&3 2>&1
  if ((status == 0)); then
    rm -rf "$work"
  else
    [[ -z ${directory:-} ]] || coloctl=$new local_ down --keep-data >/dev/null || true
    tail -n 20 "${directory:-}/output" 2>/dev/null || true
    echo "FAILED upgrade from $commit (${state:-build}): the files are in $work"
  fi
  echo "$passed passed, $((status != 0)) failed"
}

# The trap may run while the output goes to a file.
exec 3>&1
trap clean_up EXIT
trap 'exit 130' INT TERM
old=$(eng/build-commit.sh "$commit")/coloctl
for state in "${states[@]}"; do
  directory=$work/$passed
  mkdir "$directory"
  {
    [[ $state == vm || $state == mixed ]] || leave_volume
    case $state in
      vm) migrate_vm_of_release ;;
      mixed) crash_mixed_pair ;;
      *alone) adopt_checkpoint ;;
      checksums) alternate_with_release ;;
      snapshot) adopt_for_snapshot ;;
      *) adopt_volume ;;
    esac
  } >"$directory/output" 2>&1
  echo "ok: the state of $commit was adopted ($state)"
  passed=$((passed + 1))
done
