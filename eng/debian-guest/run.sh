#!/usr/bin/env bash
# Runs the Debian guest of make.sh through the death of two nodes, and measures what lockstep costs it. Everything runs in a network
# namespace of its own. It needs root.
#
#   eng/debian-guest/run.sh [PART...]            default: boot measure kill crash measure trim hang
#   eng/debian-guest/run.sh --in DIR PART...     runs parts with a VM that KEEP=1 has kept
#   eng/debian-guest/run.sh --in DIR -- COMMAND  runs a command beside it. `-- guest COMMAND` runs one in the guest
#
#   boot      starts the VM from one manifest
#   measure   fills the table's column for the present mode
#   kill      kills the primary's node twice, under an SSH session and a database client
#   crash     sets mode Restart, and makes the guest's kernel panic
#   trim      frees space in the guest, and expects it back in both pools
#   hang      stops the guest's kernel without a report
#   migrate   measures the pause of live migrations beside bare QEMU's. It needs MODE=Restart, and stops the VM
#
#   KEEP=1          keeps the VM afterwards, also after a failure, until you press Ctrl-C
#   MODE=Restart    mode in which the VM boots (default Lockstep)
#   FIRMWARE=Uefi   default Bios
#   DURATION=N      seconds for each figure (default 10)
#   TMPDIR=DIR      parent of the working directory (default /var/tmp)
set -euo pipefail
cd "$(dirname "$0")/../.."
export PATH=$PATH:/usr/sbin:/sbin LC_ALL=C
readonly self=eng/debian-guest/run.sh coloctl=src/Colo.Cli/bin/${CONFIGURATION:-Release}/net11.0/coloctl
readonly address=10.77.0.10 mac=52:54:00:77:00:10 image_server=10.77.0.1:8077 duration=${DURATION:-10}
readonly database="host=$address user=postgres sslmode=disable connect_timeout=30"

# This limit only detects a hang. An emulated guest boots slowly on a busy machine.
readonly patience=900

local_() { "$coloctl" local "$@" --dir "$work/state"; }
vm() { local_ vm status -o json | jq -r "$1"; }
holds() { [[ $(vm "$1") == true ]]; }
guest() { ssh -F "$work/ssh_config" debian "$@"; }
boot_id() { guest cat /proc/sys/kernel/random/boot_id; }
sql() { psql -XqAt "$database" -c "$1"; }
accelerator() { pgrep -af -- '-accel ' | grep -oP -m 1 -- '-accel \K\w+'; }
now_ms() { echo $((${EPOCHREALTIME/./} / 1000)); }
step() { printf '\n\033[1m%s\033[0m (at %d s)\n' "$1" $SECONDS; }
fail() { echo "error: $*" >&2; exit 1; }

# wait_for WHAT COMMAND...
wait_for() {
  local end=$((SECONDS + ${within:-$patience}))
  until "${@:2}" >"$work/wait.log" 2>&1; do
    ((SECONDS < end)) || fail "timed out until $1. $(tail -n 1 "$work/wait.log")"
    sleep 2
  done
}

wait_for_protection() { wait_for "the VM is Protected" holds '.status.phase == "Protected"'; }

wait_for_services() {
  wait_for "the database answers" sql 'SELECT 1'
  wait_for "cloud-init has finished" guest test -e /run/cloud-init/result.json
  guest cat /run/cloud-init/result.json | jq -e '.v1.errors == []' >/dev/null || fail "cloud-init reports errors"
  wait_for "the web server answers" curl -sSf --noproxy '*' --max-time 30 "http://$address/"
}

write_manifest() {
  local checksum
  checksum=$(sha256sum "$(eng/debian-guest/make.sh)" | cut -d ' ' -f 1)
  cat >"$work/vm.yaml" <<YAML
apiVersion: colo.dev/v1alpha1
kind: ProtectedVirtualMachine
metadata: {name: demo}
spec:
  memory: 512Mi
  hangTimeout: 2m
  firmware: ${FIRMWARE:-Bios}
  disks: [{name: root, size: 4Gi, source: {url: "http://$image_server/debian.qcow2", checksum: "sha256:$checksum"}}]
  networks: [{name: lan, bridge: lan, mac: "$mac"}]
  protection: {mode: ${MODE:-Lockstep}}
  cloudInit:
    sshKeys: ["$(cat "$work/key.pub")"]
    networkData: |
      version: 2
      ethernets:
        lan: {match: {macaddress: "$mac"}, set-name: lan, addresses: [$address/24]}
    userData: |
      #cloud-config
      write_files:
        - {path: /etc/postgresql/15/main/conf.d/listen.conf, content: "listen_addresses = '*'"}
        - {path: /etc/postgresql/15/main/pg_hba.conf, content: "local all all peer\nhost all all samenet trust\n"}
      runcmd:
        - truncate -s 16G /var/www/html/large
YAML
}

part_boot() {
  step "Boot Debian from one manifest, in mode ${MODE:-Lockstep}"
  ip link set lo up
  ip link add lan address 02:00:00:00:00:01 up type bridge
  ip address add "${image_server%:*}/24" dev lan
  busybox httpd -p "$image_server" -h "$(dirname "$(eng/debian-guest/make.sh)")"
  ssh-keygen -q -t ed25519 -N '' -f "$work/key"

  # The host key must stay the same in later boots.
  printf '%s\n' "HostName $address" 'User debian' "IdentityFile \"$work/key\"" 'IdentityAgent none' 'BatchMode yes' 'LogLevel ERROR' \
    "UserKnownHostsFile \"$work/known_hosts\"" 'StrictHostKeyChecking accept-new' 'ConnectTimeout 60' 'ServerAliveInterval 60' \
    'KexAlgorithms curve25519-sha256' >"$work/ssh_config"
  write_manifest
  local_ vm up -f "$work/vm.yaml" --timeout ${patience}s
  wait_for_services
  [[ $(guest hostname) == demo ]] || fail "the guest does not have the name of the VM"
  (($(guest df --output=size -m / | tail -n 1) > 3500)) || fail "the guest's filesystem has not grown with its disk"
  [[ $(guest /usr/bin/ld.so --help) == *'x86-64-v2 (supported'* ]] || fail "glibc finds no x86-64-v2 processor"
  holds '.status.record.term == 1' || fail "the VM has failed while it booted"
  within=120 wait_for "the status shows the guest's address" holds "any(.status.addresses[]?; . == \"$address\")"
  guest sync
  echo "  ok: $(vm .status.message)"
}

http_rate() {
  wrk --threads 1 --connections "$1" --duration "$duration" --timeout 60 "http://$address/" |
    awk '/Socket errors|Non-2xx/ { print >"/dev/stderr"; exit 1 } $1 == "Requests/sec:" { print $2 }'
}

# pgbench counts its connecting towards the time limit, and each connection takes about a second.
insert_rate() {
  pgbench --no-vacuum --client "$1" --time $((duration + $1)) --file - "$database" <<<'INSERT INTO load VALUES (1)' |
    awk '$1 == "tps" { print $3 }'
}

# The time limit ends the download, which curl reports as 28.
download_rate() {
  { curl -sf --noproxy '*' --max-time "$duration" -o /dev/null -w '%{speed_download}\n' "http://$address/large" || (($? == 28)); } |
    awk '{ print $1 / 2 ^ 20 }'
}

# Reading the status costs CPU, so the checkpoints get a load of their own.
sample_checkpoints() {
  http_rate 16 >/dev/null &
  while kill -0 $! 2>/dev/null; do
    vm '.status.checkpoint + {time: now}'
    sleep 0.5
  done | jq -rs '
    def ms: [scan("([0-9.]+)([^0-9.]+)") | (.[0] | tonumber) * ({m: 6e4, s: 1e3, ms: 1, ns: 1e-6}[.[1]] // 1e-3)] | add;
    "pause of a checkpoint under 16 HTTP clients (median, ms)\t\(map(.lastPause | ms) | sort | .[length / 2 | floor])",
    "checkpoints per second under 16 HTTP clients\t\((last.sequence - first.sequence) / (last.time - first.time))"'
  wait $!
}

# figures_of NAME FUNCTION
figures_of() {
  local one many
  one=$($2 1)
  many=$($2 16)
  printf '%s\t%s\n' "$1: latency with 1 client (mean, ms)" "$(jq -n "1000 / $one")" \
    "$1: per second with 1 client" "$one" "$1: per second with 16 clients" "$many"
}

# A VM that loses its secondary gets faster, so such figures are discarded.
part_measure() {
  local mode pair download instances='.status.record | [.primary.token, .secondary.token]'
  mode=$(vm .spec.protection.mode)
  step "Measure mode $mode, with $(accelerator)"
  sql 'SET client_min_messages = warning; CREATE TABLE IF NOT EXISTS load (n int)'

  # The emulator translates the servers' code first.
  http_rate 16 >/dev/null
  for _ in 1 2 3; do
    wait_for_protection
    pair=$(vm "$instances")
    {
      figures_of HTTP http_rate
      figures_of INSERT insert_rate
      download=$(download_rate)
      printf 'download (MiB/s)\t%s\n' "$download"
      [[ $mode == Restart ]] || sample_checkpoints || [[ $(vm "$instances") != "$pair" ]]
    } >"$work/figures"
    if [[ $(vm "$instances") == "$pair" ]]; then
      mv "$work/figures" "$work/$mode.tsv"
      return
    fi
    echo "  the VM has lost an instance, so the measurement is repeated"
  done
  fail "the VM has lost an instance during each of three measurements"
}

print_table() {
  compgen -G "$work/*.tsv" >/dev/null || return 0
  awk -F '\t' '
    function row(a, b, c, d) { printf "| %-56s | %8s | %8s | %6s |\n", a, b, c, d }
    function cell(column, name) { return name in column ? sprintf("%.1f", column[name]) : "" }
    !seen[$1]++ { names[++count] = $1 }
    { if (FILENAME ~ /Restart.tsv$/) restart[$1] = $2; else lockstep[$1] = $2 }
    END {
      print ""; row("", "Restart", "Lockstep", "ratio"); row("---", "---", "---", "---")
      for (i = 1; i <= count; i++) {
        n = names[i]
        row(n, cell(restart, n), cell(lockstep, n), n in restart && n in lockstep ? sprintf("%.2f", lockstep[n] / restart[n]) : "")
      }
    }' "$work"/*.tsv
}

# Neither client reconnects. Descriptors 3 and 4 lead to the guest's shell, and 5 and 6 to psql.
open_sessions() {
  rm -f "$work"/{ssh,psql}.{in,out}
  mkfifo "$work"/{ssh,psql}.{in,out}
  guest sh <"$work/ssh.in" >"$work/ssh.out" &
  psql -XqAt -v ON_ERROR_STOP=1 "$database" <"$work/psql.in" >"$work/psql.out" &
  exec 3<>"$work/ssh.in" 4<"$work/ssh.out" 5<>"$work/psql.in" 6<"$work/psql.out"
}

ask_shell() { { echo "$1" >&3 && read -r -t 120 answer <&4; } || fail "the SSH session has died"; }
ask_database() { { echo "$1" >&5 && read -r -t 120 answer <&6; } || fail "the database session has died"; }

# The shell counts along, so a guest that returns to an older state gives a wrong answer.
store_row() {
  local start took
  start=$(now_ms) rows=$((rows + 1))
  ask_database "INSERT INTO confirmed VALUES ($rows) RETURNING n;"
  [[ $answer == "$rows" ]] || fail "the database answered '$answer' for row $rows"
  ask_shell "echo \$((count += 1))"
  [[ $answer == "$rows" ]] || fail "the shell has counted to $answer instead of $rows"
  took=$(($(now_ms) - start))
  longest=$((took > longest ? took : longest))
}

# Stores rows while a command runs, and 20 more.
under_load() {
  longest=0
  "$@" &
  while kill -0 $! 2>/dev/null; do store_row; done
  wait $! || fail "$* has failed"
  for _ in {1..20}; do store_row; done
}

# The guest reads its clock at some time between the question and the answer. It must be right for each such time.
clock_is_right() {
  local asked
  asked=$(now_ms)
  ask_shell 'date +%s%3N'
  echo "The guest's clock differs by $((answer - $(now_ms))) to $((answer - asked)) ms"
  ((answer - asked <= 2000 && $(now_ms) - answer <= 2000))
}

part_kill() {
  local node round rows=0 longest answer
  sql 'SET client_min_messages = warning; DROP TABLE IF EXISTS confirmed; CREATE TABLE confirmed (n int PRIMARY KEY)'
  open_sessions
  under_load wait_for_protection
  for round in 1 2; do
    node=$(vm .status.record.primary.node)
    step "Kill $node, which runs the primary VM ($round of 2)"
    under_load local_ vm kill-node "$node"
    holds ".status.record.primary.node != \"$node\"" || fail "the VM is still on $node"
    echo "  ok: both sessions continue after a pause of $longest ms"
    local_ start-agent "$node" >/dev/null
    under_load wait_for_protection
    echo "  ok: the VM is protected again. Clients waited $longest ms at most"
  done
  echo "$rows" >"$work/rows"
  check_rows
  within=60 wait_for "the guest's clock is within 2 s" clock_is_right
  echo "  ok: $(cat "$work/wait.log")"
  echo exit >&3
  printf '%s\n' '\q' >&5
}

check_rows() {
  local confirmed stored
  confirmed=$(cat "$work/rows") stored=$(sql 'SELECT count(*) FROM confirmed')
  [[ $stored == "$confirmed" ]] || fail "the database has $stored of $confirmed confirmed rows"
  echo "  ok: the database has all $confirmed confirmed rows"
}

part_crash() {
  local boot term
  step "Set mode Restart, and make the guest's kernel panic"
  sed -i 's/mode: Lockstep/mode: Restart/' "$work/vm.yaml"
  local_ vm up -f "$work/vm.yaml" --timeout ${patience}s >/dev/null
  boot=$(boot_id)
  term=$(vm .status.record.term)

  # This session never gets its answer.
  guest 'echo c | sudo tee /proc/sysrq-trigger' >/dev/null 2>&1 &

  # The limit is below spec.hangTimeout, which would also restart the guest.
  within=90 wait_for "the panic is noticed" holds ".status.record.term > $term"
  wait_for_services
  [[ $(boot_id) != "$boot" ]] || fail "the guest has not booted again"
  echo "  ok: it has booted again, because $(vm .status.record.primaryFailure.message)"
  [[ ! -f $work/rows ]] || check_rows
}

allocated_mib() { find "$work/state" -name disk.raw -exec du -cm {} + | tail -n 1 | cut -f 1; }

part_trim() {
  local before freed
  step "Delete 100 MiB in the guest, and trim"
  wait_for_protection
  guest 'sudo fstrim / && yes | head -c 100M >ballast && sync'
  before=$(allocated_mib)
  guest 'rm ballast && sync && sudo fstrim / && sync'
  freed=$((before - $(allocated_mib)))
  ((freed > 180)) || fail "the two pools have regained only $freed MiB"
  echo "  ok: the two pools have regained $freed MiB"
}

part_hang() {
  local term
  step "Make the guest's kernel hang"
  sed -i 's/hangTimeout: 2m/hangTimeout: 20s/' "$work/vm.yaml"
  local_ vm up -f "$work/vm.yaml" --timeout ${patience}s >/dev/null
  term=$(vm .status.record.term)
  guest 'sudo rmmod pvpanic_mmio && sudo sysctl kernel.panic=0 && echo c | sudo tee /proc/sysrq-trigger' >/dev/null 2>&1 &
  within=120 wait_for "the hang is noticed" holds ".status.record.term > $term"
  holds '.status.record.primaryFailure.message | contains("hangs")' || fail "the VM has ended for another reason"
  echo "  ok: it boots again, because $(vm .status.record.primaryFailure.message)"
}

# shellcheck source=eng/debian-guest/migrate.sh
source eng/debian-guest/migrate.sh

require_parts() {
  local part
  for part; do declare -F "part_$part" >/dev/null || fail "'$part' is not boot, measure, kill, crash, trim, hang or migrate"; done
}

run_parts() {
  local part
  require_parts "$@"
  for part; do "part_$part"; done
}

finish() {
  local status=$? pid
  set +e
  print_table
  if ((status != 0)); then
    for pid in $(pgrep -f -- '-accel '); do tail -n 20 "/proc/$pid/cwd/"{errors,console.log}; done >"$work/qemu.log"
    tail -n 40 "$work/qemu.log" "$work/state/control.log" | cut -c1-220
    echo "The run FAILED. Its files are in $work." >&2
  fi
  if [[ ${KEEP:-} == 1 ]]; then
    echo "The VM is kept. Try: $self --in $work measure. To end it, press Ctrl-C, or run: rm $work/pid"
    trap 'rm -f "$work/pid"' INT TERM
    while [[ -e $work/pid ]]; do sleep 1; done
  fi
  if ((status == 0)); then local_ down --delete-data >/dev/null && rm -rf "$work" && echo "The run passed."; fi
  exit $status
}

case ${1:-} in
  --in)
    pid=$(cat "${2:?usage: $self --in DIR PART...}/pid")
    COLO_QEMU=$(eng/qemu.sh) exec nsenter --target "$pid" --net --mount --wd --pid="/proc/$pid/ns/pid_for_children" $self --entered "${@:2}"
    ;;
  --entered)
    work=$2
    if [[ ${3:-} == -- ]]; then "${@:4}"; else trap print_table EXIT; run_parts "${@:3}"; fi
    ;;
  --inside)
    work=$2
    trap finish EXIT
    trap 'fail interrupted' INT TERM
    run_parts "${@:3}"
    ;;
  *)
    (($# > 0)) || set -- boot measure kill crash measure trim hang
    [[ $1 == boot ]] || set -- boot "$@"
    require_parts "$@"
    [[ $(id -u) == 0 ]] || fail "the Debian guest needs root"
    [[ -x $coloctl ]] || fail "$coloctl is missing. Run make build"
    eng/deps.sh guest
    eng/debian-guest/make.sh >/dev/null
    COLO_QEMU=$(eng/qemu.sh)
    # The images are precompiled too. A keeper lives too briefly to make up for that.
    eng/precompile.sh && export DOTNET_ROOT=$PWD/artifacts/runtime
    work=$(mktemp -d "${TMPDIR:-/var/tmp}/colo-vm.XXXX")
    echo $$ >"$work/pid"
    # All processes of the run end with the first one of their PID namespace.
    COLO_QEMU=$COLO_QEMU exec unshare --net --pid --mount-proc --kill-child $self --inside "$work" "$@"
    ;;
esac
