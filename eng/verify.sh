#!/usr/bin/env bash
# eng/verify.sh PART... - runs these targets of the Makefile, also after a failure, and prints a table. Logs go to artifacts/verify.
#
# The parts run in turn. The simulator does not depend on real time, so its parts get the CPU time that the others leave.
set -euo pipefail
cd "$(dirname "$0")/.."
readonly results=artifacts/verify

# The next part of the same kind would delete these logs.
keep_evidence() {
  rm -rf "${results:?}/$1"
  case $1 in
    e2e*) mkdir "$results/$1" && { cp -r artifacts/e2e/{failed,logs} "$results/$1" || true; } ;;
    rare* | faults | seeds) cp -r artifacts/test "$results/$1" || true ;;
  esac
}

# run_part PART [ARGUMENT OF MAKE...]
run_part() {
  local start=$SECONDS result=passed
  make --no-print-directory "$@" >"$results/$1.log" 2>&1 </dev/null || result=FAILED
  [[ $result == FAILED ]] || ! grep -qa '^flaky: ' "$results/$1.log" || result=flaky
  [[ $result != FAILED ]] || tail -n 40 "$results/$1.log"
  [[ $result == passed ]] || keep_evidence "$1"
  printf '%-20s %-7s %5d s\n' "$1" $result $((SECONDS - start)) | tee "$results/$1.row"
}

if [[ ${1:-} == --simulate ]]; then
  # With autogroup scheduling, niceness applies only within a session.
  nice 2>/dev/null >/proc/self/autogroup || true
  run_part "$2" --assume-old=build "SIMULATOR=$results/simulator/Colo.Simulation"
  exit
fi

(($# > 0)) || { echo "error: PARTS names no part" >&2; exit 2; }
make --dry-run "$@" >/dev/null
mkdir -p "$results"
for part; do printf '%-20s FAILED  did not end\n' "$part" >"$results/$part.row"; done

# Other parts build again, so the simulator runs from a copy.
rm -rf "$results/simulator"
cp -r "tests/simulation/Colo.Simulation/bin/${CONFIGURATION:-Release}/net11.0" "$results/simulator"
setsid nice -n 19 xargs -r -n 1 -P "$(nproc)" eng/verify.sh --simulate < <(printf '%s\n' "$@" | grep ^simulate) &
readonly simulations=$!
trap 'kill -- -$simulations 2>/dev/null; exit 130' INT TERM HUP

for part; do [[ $part == simulate* ]] || run_part "$part"; done
wait $simulations || true

table=$(for part; do cat "$results/$part.row"; done)
printf '\n%s\nThe logs are in %s.\n' "$table" "$results"
[[ $table != *FAILED* ]]
