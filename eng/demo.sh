#!/usr/bin/env bash
# The demo (`make run`). It fills a replicated disk, kills the primary's agent in the middle of writes, and verifies the disk after the
# failover. Then a snapshot brings back a deleted file. The clients are nbdcopy, fio, qemu-img, e2fsck, debugfs and a small Python guest.
# Nothing is simulated.
#
#   TMPDIR=DIR         parent of its working directory (default /var/tmp); needs about 4 GiB
#   DEMO_FILES_MIB=N   amount of the machine's own files that goes into the image (default 256)
#   KEEP=1             leave the volume running at the end
#
# The exit status is 0 if every check passed. Otherwise it is 1, and the last line names the check.
set -euo pipefail

repo=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
echo "Checking for the .NET SDK and the NBD clients"
"$repo/eng/deps.sh" demo
work=$(mktemp -d "${TMPDIR:-/var/tmp}/colo-demo.XXXX")
coloctl=$repo/src/Colo.Cli/bin/${CONFIGURATION:-Release}/net11.0/coloctl
state=$work/state
files_mib=${DEMO_FILES_MIB:-256}
python=/usr/bin/python3

readonly MIB=$((1024 * 1024))
readonly FS_MIB=640                 # the ext4 image covers the first 640 MiB of the volume
readonly GUEST_OFFSET=$((640 * MIB)) GUEST_LENGTH=$((128 * MIB))     # the journalling guest's region
readonly FIO_OFFSET=$((768 * MIB)) FIO_MIB=192                       # fio's region
readonly MARK_OFFSET=$((1000 * MIB))
readonly VOLUME_MIB=1024
readonly GUEST_WRITES=60000 KILL_AFTER=8000

guest_pid=
table=()
current=

local_() { "$coloctl" local "$@" --dir "$state"; }

now_ms() { local t=${EPOCHREALTIME/[.,]/}; echo $((t / 1000)); }

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }

# step TITLE begins a step, and done_ RESULT ends it.
step() {
  current=$1
  started=$(now_ms)
  say "$1"
}

done_() {
  table+=("$(printf '%-60s ok %7d ms' "$current" $(($(now_ms) - started)))")
  printf '  ok: %s\n' "$1"
}

# Ends the demo. clean_up prints the reason.
fail() {
  printf '  FAILED: %s\n' "$*" >&2
  failure="$current: $*"
  exit 1
}

# poll BOUND_SECONDS WHAT COMMAND...: until it succeeds.
poll() {
  local end=$((SECONDS + $1)) what=$2
  shift 2
  until "$@"; do
    ((SECONDS < end)) || fail "timed out waiting for $what"
    read -rt 0.05 <> <(:) || true
  done
}

journal_has() { [[ -f $work/journal ]] && (($(grep -c '^A ' "$work/journal") >= $1)); }

# field JQ-LIKE-PATH: one value of the volume's status.
field() { local_ status -o json | "$python" -c "import json,sys; v=json.load(sys.stdin)
for key in sys.argv[1].split('.'): v=v[key]
print(v)" "$1"; }

print_table() {
  ((${#table[@]})) || return 0
  say "What was done"
  printf '  %s\n' "${table[@]}"
}

clean_up() {
  local status=$?
  trap - EXIT
  [[ -n $guest_pid ]] && kill "$guest_pid" 2>/dev/null && wait "$guest_pid" 2>/dev/null
  print_table
  if ((status != 0)); then
    [[ -f $state/control.log ]] && { say "End of the control loop's log ($state)"; tail -n 12 "$state/control.log" | cut -c1-220; }
    printf '\nIts files are in %s.\nThe demo FAILED: %s\n' "$work" "${failure:-$current: a command ended with status $status}" >&2
    local_ down >/dev/null 2>&1 || true
    exit 1
  fi
  if [[ ${KEEP:-} == 1 ]]; then
    printf '\nThe volume is still running. To remove it:\n  %s local down --delete-data --dir %s\n  rm -r %s\n' "$coloctl" "$state" "$work"
  else
    local_ down --delete-data >/dev/null || status=1
    rm -rf "$work"
  fi
  exit "$status"
}

# Real files of this machine, up to the wanted size, as the content of an ext4 file system.
make_image() {
  mkdir -p "$work/files"
  find /usr/bin /usr/lib /usr/share -xdev -type f -size -16M -readable -printf '%s %p\0' 2>/dev/null |
    awk -v limit=$((files_mib * MIB)) 'BEGIN { RS = "\0"; ORS = "\0" }
      { size = $1; sub(/^[0-9]+ /, ""); if (total + size > limit || count >= 30000) exit; total += size; count++; print }' > "$work/list" || true
  tar --null -C / -cf - --files-from "$work/list" 2>/dev/null | tar -C "$work/files" -xf -
  mke2fs -q -t ext4 -L colo-demo -d "$work/files" "$work/source.img" "${FS_MIB}M"
  e2fsck -fn "$work/source.img" >/dev/null
}

write_manifest() {
  # Use the tmpfs if it can hold the buffer, else the disk: a fresh machine may have a small /dev/shm.
  local medium=Disk free
  free=$(df -m --output=avail /dev/shm 2>/dev/null | tail -1 || echo 0)
  ((free > 1600)) && medium=Memory
  cat > "$work/volume.yaml" <<YAML
apiVersion: colo.dev/v1alpha1
kind: ReplicatedVolume
metadata: {name: demo}
spec:
  size: ${VOLUME_MIB}Mi
  buffer: {medium: $medium, sizeLimit: 1400Mi}
  checkpoint: {interval: 0}        # only when the demo requests one
  failover: {policy: Automatic, recoveryPoint: LatestWrite, heartbeatTimeout: 1s}
YAML
}

# nbd_slice URI-SOCKET EXPORT: the volume's first FS_MIB as qemu-img options.
nbd_slice() { echo "driver=raw,offset=0,size=$((FS_MIB * MIB)),file.driver=nbd,file.server.type=unix,file.server.path=$1,file.export=$2"; }

export_of() { local rest=${1#nbd+unix:///}; echo "${rest%%\?*}"; }
socket_of() { echo "${1#*socket=}"; }

same_as_source() {
  qemu-img compare -q --image-opts "driver=raw,file.driver=file,file.filename=$work/source.img" "$(nbd_slice "$(socket_of "$1")" "$(export_of "$1")")"
}

fio_job() {
  fio --name=demo --ioengine=nbd --uri="$1" --rw=randwrite --bs=4k --iodepth=16 --offset=$FIO_OFFSET --size=${FIO_MIB}M \
    --verify=crc32c --verify_fatal=1 --verify_state_save=0 --randseed=7 --thread --output="$work/fio.$2" "${@:3}" >/dev/null 2>&1
}

# Copies the volume's file system to after.img, in which debugfs can read and change it.
fetch_image() { qemu-img convert -O raw --image-opts "$(nbd_slice "$(socket_of "$uri")" "$(export_of "$uri")")" "$work/after.img"; }

checksum_in() { debugfs -R "cat \"$2\"" "$work/$1" 2>/dev/null | sha256sum; }

trap clean_up EXIT
PATH=$PATH:/usr/sbin:/sbin
current=Build
"$repo/eng/build.sh" programs

step "Make an ext4 image from files of this machine"
make_image
done_ "$(tr '\0' '\n' < "$work/list" | wc -l) files, $(du -sm "$work/files" | cut -f1) MiB, e2fsck clean"
rm -rf "$work/files"

step "Start two agents and a replicated volume"
write_manifest
local_ up -f "$work/volume.yaml"
uri=$(field status.endpoint.uri)
view=$(field status.endpoint.secondaryUri)
primary=$(field status.currentPrimary)
done_ "Protected: $primary writes, $(field status.currentSecondary) follows"

step "Fill it through NBD"
nbdcopy --flush "$work/source.img" "$uri"
same_as_source "$uri" || fail "the primary's disk differs from the image after nbdcopy"
done_ "nbdcopy $FS_MIB MiB; qemu-img compare: the primary's disk is the image"

step "The secondary's VM still sees the old disk"
zeroes=$(head -c $((64 * MIB)) /dev/zero | sha256sum | cut -d' ' -f1)
[[ $("$python" "$repo/eng/demo-guest.py" read "$view" 0 $((64 * MIB))) == "$zeroes" ]] || fail "the secondary's view changed before a checkpoint"
same_as_source "$view" && fail "the secondary's view already is the new disk"
done_ "its view reads zeroes, as at the start, while the primary holds the image"

step "Checkpoint"
local_ checkpoint | sed 's/^/  /'
same_as_source "$view" || fail "after the checkpoint the secondary's view is not the image"
done_ "now its view is the image (qemu-img compare)"

step "One block, before and after a checkpoint"
"$python" "$repo/eng/demo-guest.py" mark "$uri" $MARK_OFFSET "written after the checkpoint"
[[ $("$python" "$repo/eng/demo-guest.py" show "$uri" $MARK_OFFSET) == "written after the checkpoint" ]] || fail "the primary does not return what was written"
[[ $("$python" "$repo/eng/demo-guest.py" show "$view" $MARK_OFFSET) == "(zeroes)" ]] || fail "the secondary's view shows a write before its checkpoint"
local_ checkpoint >/dev/null
[[ $("$python" "$repo/eng/demo-guest.py" show "$view" $MARK_OFFSET) == "written after the checkpoint" ]] || fail "the secondary's view lacks a write after its checkpoint"
done_ "primary new, secondary's view old; after the checkpoint both new"

step "fio writes, with checksums"
fio_job "$uri" write --do_verify=0 || fail "fio could not write (see $work/fio.write)"
fio_job "$uri" verify1 --verify_only || fail "fio's verify failed on the first primary"
done_ "$FIO_MIB MiB in 4 KiB random writes, verified"

step "SIGKILL the primary in the middle of writes"
"$python" "$repo/eng/demo-guest.py" write "$uri" $GUEST_OFFSET $GUEST_LENGTH $GUEST_WRITES "$work/journal" > "$work/guest.out" 2> "$work/guest.err" &
guest_pid=$!
poll 60 "$KILL_AFTER acknowledged writes" journal_has $KILL_AFTER
read -r agent_pid _ < "$state/$primary/agent.pid"
kill -KILL "$agent_pid"
killed_at=$(now_ms)
cp "$work/journal" "$work/journal.at-kill"
done_ "$primary's agent (pid $agent_pid) killed; $(grep -c '^A ' "$work/journal.at-kill") writes acknowledged so far"

step "Automatic failover"
survivor=node-b; [[ $primary == node-b ]] && survivor=node-a
local_ wait --serving --primary "$survivor" --timeout 60s 2>/dev/null || fail "no failover"
done_ "$survivor serves under term $(field status.term), $(($(now_ms) - killed_at)) ms after the kill"

step "The guest continues at the same address"
wait "$guest_pid" || { guest_pid=; fail "the guest ended with an error: $(tail -n 1 "$work/guest.err")"; }
guest_pid=
grep -q 'reconnects=0 ' "$work/guest.out" && fail "the guest had finished before the kill: nothing was proven"
uri=$(field status.endpoint.uri)
done_ "$(cat "$work/guest.out")"

step "Check: every acknowledged write is there"
checked=$("$python" "$repo/eng/demo-guest.py" check "$uri" $GUEST_OFFSET $GUEST_LENGTH "$work/journal") || fail "$checked"
done_ "$checked"

step "Check: the file system is intact"
nbdcopy "$uri" "$work/after.img"
e2fsck -fn "$work/after.img" > "$work/e2fsck.out" 2>&1 || fail "e2fsck found errors (see $work/e2fsck.out)"
same_as_source "$uri" || fail "the new primary's disk differs from the source image"
done_ "e2fsck -fn clean; qemu-img compare: identical to the source image"

step "Check: fio's data is intact"
fio_job "$uri" verify2 --verify_only || fail "fio's verify failed on the new primary (see $work/fio.verify2)"
done_ "fio verified every checksum on $survivor"

step "The dead node comes back"
local_ start-agent "$primary" | sed 's/^/  /'
local_ wait --for Protected --timeout 120s 2>/dev/null || fail "the volume did not become Protected again"
local_ checkpoint >/dev/null
view=$(field status.endpoint.secondaryUri)
qemu-img compare -q -f raw -F raw "$uri" "$view" || fail "after the resync the replicas differ"
done_ "Protected again; qemu-img compare: both replicas are equal"

step "Switchover, back to $primary, without loss"
local_ switchover --to "$primary" | sed 's/^/  /'
uri=$(field status.endpoint.uri)
[[ $(field status.currentPrimary) == "$primary" ]] || fail "$primary is not primary"
checked=$("$python" "$repo/eng/demo-guest.py" check "$uri" $GUEST_OFFSET $GUEST_LENGTH "$work/journal") || fail "$checked"
local_ wait --for Protected --timeout 120s 2>/dev/null || fail "the volume did not become Protected after the switchover"
done_ "$checked"

step "Take a snapshot, and delete a file"
local_ snapshot create --name before-the-mistake | sed 's/^/  /'
file=$(tr '\0' '\n' < "$work/list" | sed -n 1p)
original=$(sha256sum < "$file")
fetch_image
[[ $(checksum_in after.img "$file") == "$original" ]] || fail "$file is not on the volume"
debugfs -w -R "rm \"$file\"" "$work/after.img" >/dev/null 2>&1
nbdcopy --flush "$work/after.img" "$uri"
fetch_image
[[ $(checksum_in after.img "$file") != "$original" ]] || fail "$file is still on the volume"
local_ snapshot list | sed 's/^/  /'
done_ "$file is gone from both copies"

step "Revert to the snapshot: the file is back"
local_ snapshot revert before-the-mistake 2>&1 | sed 's/^/  /'
fetch_image
[[ $(checksum_in after.img "$file") == "$original" ]] || fail "$file has not come back"
same_as_source "$uri" || fail "the reverted disk differs from the source image"
done_ "$file has its former SHA-256; qemu-img compare: identical to the source image"

local_ status
print_table
table=()
say "What to try next"
if [[ ${KEEP:-} != 1 ]]; then
  echo "  KEEP=1 make run     leaves the volume running, so that you can use it"
  exit
fi
cat <<TEXT
  export PATH=${coloctl%/*}:\$PATH
  coloctl local status --dir $state --watch
  coloctl local snapshot restore before-the-mistake copy --dir $state
  coloctl local stop-agent $primary --kill --dir $state
  nbdinfo '$uri'
TEXT
