#!/usr/bin/env bash
# Lets a release write small `coloctl local` installations, and stores them as archives in Colo.Compatibility.Tests/Stored/COMMIT.
# StoredFolderTests opens them with every later version, and knows the names and patterns below.
#
#   eng/record-release.sh COMMIT [STATE...]
set -euo pipefail
cd "$(dirname "$0")/.."

# The files name their directory, so it is the same for every recording.
readonly commit=$1 directory=/tmp/colo-stored archives=$PWD/tests/integration/Colo.Compatibility.Tests/Stored/$1
memory=/dev/shm/colo-$(printf %s $directory | sha256sum | cut -c 1-8)
programs=$(eng/build-commit.sh "$commit")
states=("${@:2}")
(($# > 1)) || states=(clean killed degraded degraded-killed vm)

local_() { "$programs/coloctl" local "$@" --dir $directory; }
has() { [[ $("$programs/coloctl" local --help) == *"  $1 "* ]]; }

# volume NAME PRIMARY [MORE]: no failover may change the state while the agents end one after the other.
volume() {
  printf '%s\n' --- "{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {name: $1}, spec: {size: 16Mi," \
    " buffer: {sizeLimit: 16Mi}, placement: {primaryNode: $2}, failover: {policy: Manual${3:-}}}}"
}

# write VOLUME 'PATTERN OFFSET LENGTH'...
write() {
  local range uri
  uri=$(local_ status "$1" -o json | jq -r .status.endpoint.uri)
  for range in "${@:2}"; do qemu-io -f raw -c "write -P $range" -c flush "$uri"; done
}

write_first() { write "$1" '0x5a 0 2M'; }
write_later() { write "$1" '0x6b 1536k 1M' '0x7c 16320k 64k'; }

# node-a always ends first. So a checkpoint's primary does not outlive its secondary, and the other volumes lose their secondary.
leave_volumes() {
  local name names=(plain)
  volume plain node-b >$directory/manifest.yaml
  if [[ $state != clean ]]; then
    volume checkpointed node-a ', recoveryPoint: LastCheckpoint}, checkpoint: {interval: 0s' >>$directory/manifest.yaml
  fi
  if has snapshot; then
    volume snapshotted node-b >>$directory/manifest.yaml
    names+=(snapshotted)
  fi
  local_ up --timeout 5m -f $directory/manifest.yaml
  for name in "${names[@]}"; do write_first "$name"; done
  if has snapshot; then local_ snapshot create snapshotted --name first; fi
  if [[ $state != clean ]]; then
    write_first checkpointed
    local_ checkpoint checkpointed
    write_later checkpointed
  fi
  case $state in
    degraded) local_ stop-agent node-a ;;
    degraded-killed) local_ stop-agent node-a --kill ;;
  esac
  for name in "${names[@]}"; do write_later "$name"; done
  if [[ $state == clean ]] && has backup; then
    mkdir $directory/backups
    echo not-a-secret >$directory/password
    local_ backup create plain --to $directory/backups --password-file $directory/password
  fi
  [[ $state != killed ]] || local_ stop-agent node-a --kill
  [[ $state != *killed ]] || local_ stop-agent node-b --kill
}

# The guest is a boot sector that halts.
leave_vm() {
  volume root node-a | sed 's/, failover: {policy: Manual}//' >$directory/volume.yaml
  local_ up --timeout 5m -f $directory/volume.yaml
  write root '0xf4 0 510' '0x55 510 1' '0xaa 511 1'
  echo '{apiVersion: colo.dev/v1alpha1, kind: ProtectedVirtualMachine, metadata: {name: guest},
    spec: {memory: 32Mi, disks: [{name: root, volume: root}]}}' >$directory/manifest.yaml
  local_ vm up --timeout 5m -f $directory/manifest.yaml
}

clean_up() {
  [[ ! -e $directory/state.json ]] || local_ down --keep-data >/dev/null
  rm -rf $directory "$memory"
}

mkdir -p "$archives"
for state in "${states[@]}"; do
  [[ $state != vm ]] || has vm || continue
  mkdir --mode 700 $directory
  trap clean_up EXIT
  if [[ $state == vm ]]; then COLO_VM_ACCELERATOR=tcg COLO_QEMU=$(eng/qemu.sh) leave_vm; else leave_volumes; fi >/dev/null
  local_ down --keep-data >/dev/null
  cp -a "$memory" $directory/memory
  tar -C $directory --sparse --sort name --owner 0 --group 0 --numeric-owner \
    --exclude ./run --exclude 'agent.log' --exclude control.log --exclude vms.log --exclude vms --exclude '*.pid*' --exclude '.probe*' \
    -cJf "$archives/$state.tar.xz" .
  rm -rf $directory "$memory"
  trap - EXIT
  echo "recorded $commit/$state"
done
