# shellcheck shell=bash disable=SC2154
# The part `migrate` of run.sh. It measures the longest gap between the answers to a ping of every 10 ms, in migrations by the product and
# by bare QEMU. Bare QEMU gets the same command line and guest, but a local file as its disk, and no TLS.

readonly migrations=${MIGRATIONS:-5}

# longest_gap COMMAND...
longest_gap() {
  local pinger
  ping -D -n -i 0.01 "$address" >"$work/ping" &
  pinger=$!
  wait_for "the guest answers a ping" grep -q 'bytes from' "$work/ping"
  "$@" >>"$work/migrations.log" 2>&1 || fail "$(tail -n 1 "$work/migrations.log")"
  guest sleep 1
  kill $pinger
  tr -d '[]' <"$work/ping" | awk '/bytes from/ { if (last && $1 - last > gap) gap = $1 - last; last = $1 } END { printf "%d\n", gap * 1000 }'
}

# gaps_of NAME COMMAND...
gaps_of() {
  local load writer boot
  boot=$(boot_id)
  for load in idle writing; do
    if [[ $load == writing ]]; then
      pgbench --no-vacuum --client 4 --time "$patience" --file - "$database" <<<'INSERT INTO load VALUES (1)' >"$work/pgbench" 2>&1 &
      writer=$!
    fi
    for _ in $(seq "$migrations"); do longest_gap "${@:2}"; done >"$work/gaps"
    sort -n "$work/gaps" | awk -v name="$1, $load guest" '
      { gaps[NR] = $1 } END { printf "| %-24s | %6d | %7d |\n", name, gaps[int((NR + 1) / 2)], gaps[NR] }' >>"$work/pauses"
  done
  kill "$writer" || fail "the database's clients have ended: $(cat "$work/pgbench")"
  [[ $(boot_id) == "$boot" ]] || fail "the guest has booted again"
}

migrate_by_product() {
  wait_for "the VM can migrate" holds '.status.phase == "Protected" and all(.status.conditions[]; .status == "True")'
  local_ vm migrate
}

# qmp NUMBER COMMAND...: runs commands of the human monitor in that bare QEMU.
qmp() {
  { echo '{"execute": "qmp_capabilities"}'; jq -nc '$ARGS.positional[] | {execute: "human-monitor-command", arguments: {"command-line": .}}' --args "${@:2}"; } |
    socat -t 5 - "UNIX-CONNECT:$work/bare/$1/monitor.sock"
}

# start_bare NUMBER [ARGUMENT...]
start_bare() {
  mkdir "$work/bare/$1"
  cp "$work/bare/seed.iso" "$work/bare/$1"
  echo "$1" >"$work/bare/newest"
  (cd "$work/bare/$1" && exec sh -c "$(sed "s/ifname=[^,]*/ifname=bare$1/" ../started) ${*:2}" >errors 2>&1) &
  wait_for "QEMU has started" qmp "$1" 'info status'
  ip link set "bare$1" master lan up
}

has_migrated() { [[ $(qmp "$1" 'info status') == *postmigrate* ]]; }

migrate_bare() {
  local source
  source=$(cat "$work/bare/newest")
  start_bare $((source + 1)) -incoming tcp:127.0.0.1:$((47000 + source))
  qmp "$source" 'migrate_set_parameter max-bandwidth 10G' 'migrate_set_capability auto-converge on' "migrate -d tcp:127.0.0.1:$((47000 + source))"
  wait_for "bare QEMU has migrated" has_migrated "$source"
  qmp "$source" quit || true
}

part_migrate() {
  local directory
  holds '.spec.protection.mode == "Restart"' || fail "the part migrate needs MODE=Restart"
  step "Migrate $((2 * migrations)) times, with $(accelerator)"
  directory=/proc/$(pgrep -f -- '-accel ')/cwd
  mkdir "$work/bare"
  cp "$directory/seed.iso" "$work/bare"
  sed "s/file.driver=nbd[^']*/file.driver=file,file.filename=..\/disk.raw,file.locking=off/; s/ '-S'//" "$directory/started" >"$work/bare/started"
  sql 'SET client_min_messages = warning; CREATE TABLE IF NOT EXISTS load (n int)'
  gaps_of ColoOperator migrate_by_product
  grep 'is done' "$work/migrations.log"

  step "The same with bare QEMU"
  local_ vm stop >/dev/null
  cp --sparse=always "$(find "$work/state" -name disk.raw | head -n 1)" "$work/bare"
  # QEMU opens its disk again at the end of a migration, as its own user.
  chmod 666 "$work/bare/disk.raw"
  start_bare 0
  wait_for_services
  gaps_of "bare QEMU" migrate_bare
  printf '\n| %-24s | median | longest |\n|---|---|---|\n' "pause (ms)"
  cat "$work/pauses"
}
