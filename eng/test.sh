#!/usr/bin/env bash
# Runs test projects, JOBS at a time. TESTS selects them by name or by folder of tests/. Logs and results go to artifacts/test.
# The last line of output is the sum: "N passed, N failed[, N skipped]". A project that crashes, hangs or runs no test counts as one failure.
#
# Tests with the trait Run are long, and `make test` leaves them out. These values of TESTS select by trait:
#
#   rare            Run=rare: costly tests of rare combinations of faults
#   faults          Run=faults: random kills and long series of faults; also all of tests/faults
#   seeds           Run=faults in the simulator
#   sample          Sample=ci: the part of rare and faults that CI runs
#   share           a fortieth of the other rare tests. SHARE (0 to 39) selects it, and by default follows from the number of commits
#   sample-seeds    Sample=ci in the simulator
#
# PROJECTS is a pattern that limits any of these to some projects.
#
# Without TESTS, FOLDERS limits the run to these folders of tests/, and still leaves the long tests out. WITH_SHARE=1 then adds those
# of TESTS=share. They use the same processes and API servers, and they wait while the other tests work.
#
# At the end each failed test is repeated once, alone. If it passes then, it counts as passed and is listed as "flaky: NAME".
set -euo pipefail
cd "$(dirname "$0")/.."

PATH=$PATH:/usr/sbin:/sbin
configuration=${CONFIGURATION:-Release}
jobs=${JOBS:-4}
filter=${FILTER:-}
results=artifacts/test
selection=${TESTS:-${FOLDERS:-integration simulation unit}} trait=""
case $selection in
  rare | share) selection="integration unit" trait=Run=rare ;;
  faults) selection="faults integration unit" trait=Run=faults ;;
  seeds) selection=simulation trait=Run=faults ;;
  sample) selection="faults integration unit" trait=Sample=ci ;;
  sample-seeds) selection=simulation trait=Sample=ci ;;
esac
[[ -z ${TESTS:-}$filter ]] || WITH_SHARE=""
if [[ ${TESTS:-} == share || -n ${WITH_SHARE:-} ]]; then
  SHARE=${SHARE:-$(($(git rev-list --count HEAD) % 40))}
  [[ $SHARE == ?([1-3])[0-9] ]] || { echo "error: SHARE must be 0 to 39, not '$SHARE'" >&2; exit 2; }
  echo "the rare tests of SHARE=$SHARE"
fi
# These may run beside other tests.
[[ -z $trait ]] || results+=/$TESTS
# The tests start hundreds of processes that live for seconds. These settings save the CPU time that their runtimes would spend
# on optimizing code, on spinning in idle threads and on collecting garbage. The cluster scenarios run with the defaults.
export DOTNET_TieredPGO=0 DOTNET_TC_CallCountThreshold=0x4000 DOTNET_EnableWriteXorExecute=0 DOTNET_ThreadPool_UnfairSemaphoreSpinLimit=0
export DOTNET_EnableDiagnostics=0 GOGC=400
# Detects a hang. It is far above what the slowest project needs on a busy two-core machine.
limit_seconds=${TEST_TIMEOUT_SECONDS:-3000}
# A hung test fails early enough for the rest of its project to finish.
export COLO_SECONDS_PER_TEST=${COLO_SECONDS_PER_TEST:-$((limit_seconds / 2))}
# The limit of a test in tests/unit without the trait Run. The slowest needs 30 s of a core, and may get only a tenth of one.
export COLO_SECONDS_PER_UNIT_TEST=${COLO_SECONDS_PER_UNIT_TEST:-$((COLO_SECONDS_PER_TEST < 400 ? COLO_SECONDS_PER_TEST : 400))}
# Limits for all projects together and for all repeats together.
readonly total_seconds=$limit_seconds repeat_seconds=600
# These start first, so that none of them runs alone at the end.
readonly slowest=(Colo.{Operator,Agent,Control,Cli,EndToEnd,Kubectl,Chart,CsiNode,Vm,Backup,Kubernetes}.Tests)

# needs_trait PROJECT: succeeds if only its tests with $trait run.
needs_trait() { [[ -n $trait ]] && ! [[ $TESTS == faults && -d tests/faults/$1 ]]; }

# has_trait NAME=VALUE PROJECT
has_trait() { grep -rqF --include='*.cs' "Trait(\"${1/=/\", \"}\")" tests/*/"$2"; }

has_tests() {
  needs_trait "$1" || return 0
  has_trait "$trait" "$1" || return 1
  # A project that cannot list its tests stays selected, and fails.
  [[ $TESTS != share ]] || ! select_share "$1" >"$results/$1.share" || [[ -s $results/$1.share ]]
}

# Prints the arguments that select this share of a project. Several filters add up. A test's name decides, so new tests move no others.
select_share() {
  local method
  "$(executable_of "$1")" -noColor -noLogo -list methods -trait Run=rare -trait- Sample=ci | while read -r method; do
    [[ $method =~ ^(Colo\..*)\.([^.]+)\.([^.]+)$ ]] || continue
    if (($(cksum <<<"$method" | cut -d ' ' -f 1) % 40 == SHARE)); then
      printf '%s\n' -filter "/*/${BASH_REMATCH[1]}/${BASH_REMATCH[2]}/${BASH_REMATCH[3]}"
    fi
  done
}

select_projects() {
  local name project selected=()
  for name in $selection; do
    [[ -d tests/$name ]] || selected+=("$name")
    for project in "tests/$name"/*.Tests; do
      # shellcheck disable=SC2053
      if [[ -d $project && ${project##*/} == ${PROJECTS:-*} ]] && has_tests "${project##*/}"; then selected+=("$project"); fi
    done
  done
  selected=("${selected[@]##*/}")
  for name in "${slowest[@]}"; do [[ " ${selected[*]} " != *" $name "* ]] || echo "$name"; done
  for name in "${selected[@]}"; do [[ " ${slowest[*]} " == *" $name "* ]] || echo "$name"; done
}

# Prints "passed failed skipped". Captured terminal output contains control characters, which are not valid JSON.
summary_of() {
  tr -d '\000-\037' <"$results/$1.json" 2>/dev/null | jq -r '.results.summary | "\(.passed) \(.failed) \(.skipped)"' 2>/dev/null
}

executable_of() { echo tests/*/"$1/bin/$configuration/net11.0/$1"; }

# name_timeouts LOG PID: until that process ends, prints each test that reaches its limit. The project's report comes only at its end.
name_timeouts() {
  tail --lines=+1 --follow --sleep-interval=0.2 --pid="$2" "$1" |
    LC_ALL=C sed --unbuffered -n '/ \[FAIL\]$/h; /^ *Test execution timed out after/{g; s/^ *\(.*\) \[FAIL\]$/timed out: \1/p}'
}

# Runs one project for at most LIMIT seconds. Its summary goes into $name.sum as "passed failed skipped seconds note"; the note says why the
# project as a whole has failed.
run_project() {
  local name=$1 limit=$2 arguments=() start=$SECONDS code=0 passed=0 failed=0 skipped=0 note=""
  ((limit > 0)) || limit=1
  if [[ -n $filter ]]; then
    arguments=(-method "$filter")
    ! needs_trait "$name" || arguments+=(-trait "$trait")
  elif [[ ${TESTS:-} == share && -s $results/$name.share ]]; then
    mapfile -t arguments <"$results/$name.share"
  elif needs_trait "$name"; then
    arguments=(-trait "$trait")
  elif [[ -z ${TESTS:-} ]]; then
    [[ -z ${WITH_SHARE:-} ]] || ! has_trait Run=rare "$name" || mapfile -t arguments < <(select_share "$name")
    arguments+=(-filter '/[Run!=*]')
  fi
  # Their tests mostly wait for timeouts. With one test for each of two cores, they would end long after the others.
  [[ $name != Colo.Operator.Tests && $name != Colo.Agent.Tests ]] || arguments+=(-maxThreads 2x)
  rm -f "$results/$name".{json,log,sum}
  touch "$results/$name.log"
  timeout --kill-after=10 "$limit" "$(executable_of "$name")" -noColor -noLogo -result-ctrf "$results/$name.json" "${arguments[@]}" \
    >"$results/$name.log" 2>&1 </dev/null {console}>&- &
  local program=$!
  name_timeouts "$results/$name.log" "$program" >&"$console" || true
  wait "$program" || code=$?

  if [[ $code -eq 124 || $code -eq 137 ]]; then
    failed=1 note="still ran after $limit s, or was killed"
  elif ! read -r passed failed skipped < <(summary_of "$name"); then
    passed=0 failed=1 skipped=0 note="exit $code without a result"
  elif [[ $((passed + failed + skipped)) -eq 0 && -z $filter ]]; then
    failed=1 note="ran no test"
  elif [[ $code -ne 0 && $failed -eq 0 && -z $filter ]]; then
    failed=1 note="exit $code although no test failed"
  fi

  echo "$passed $failed $skipped $((SECONDS - start)) $note" >"$results/$name.sum"
  printf '%-26s %5d passed %4d failed %4d skipped %5d s  %s\n' "$name" "$passed" "$failed" "$skipped" $((SECONDS - start)) "$note"
  if [[ $failed -gt 0 ]]; then
    echo "---- $results/$name.log ----"
    # The failures with their messages, or the end of the log after a crash.
    grep -A 25 -F '[FAIL]' "$results/$name.log" | head -n 200 || tail -n 60 "$results/$name.log"
    echo "----"
  fi
}

# Repeats what failed in a project, for at most LEFT seconds, and corrects its summary. Prints a line "flaky: ..." or "FAILED ..." for each.
repeat_failed() {
  local name=$1 left=$2 passed failed skipped took note flaky
  read -r passed failed skipped took note <"$results/$name.sum"
  if [[ -z $note ]]; then
    eng/repeat.sh "$results/$name.json" "$left" "$(executable_of "$name")" {console}>&- | tee "$results/$name.repeated"
    flaky=$(grep -c '^flaky: ' "$results/$name.repeated") || true
    echo "$((passed + flaky)) $((failed - flaky)) $skipped" >"$results/$name.sum"
    return
  fi

  # A project that hung has no time for a second run.
  if ((took < left)); then
    run_project "$name" "$left" >"$results/$name.out" 2>&1 || true
    read -r passed failed skipped <"$results/$name.sum"
  fi
  if ((failed == 0)); then echo "flaky: $name: $note"; else echo "FAILED $name: $note"; fi
}

# The time limit of a project that starts now.
limit_now() { echo $((total_seconds - SECONDS < limit_seconds ? total_seconds - SECONDS : limit_seconds)); }

# Without Kubernetes, its tests skip themselves. CI must not pass that way.
require_kubernetes() {
  local code=0
  eng/kube.sh >/dev/null 2>"$results/kube.log" || code=$?
  if ((code == 3)) && [[ ${CI:-} != true ]]; then
    notice="Tests that need Kubernetes were skipped. To run them, install micromamba or set KUBEBUILDER_ASSETS."
  elif ((code != 0)); then
    cat "$results/kube.log" >&2
    echo "FAILED eng/kube.sh: Kubernetes is not available"
    echo "0 passed, 1 failed"
    exit 1
  fi
}

main() {
  mkdir -p "$results"
  local names name passed=0 failed=0 skipped=0 p f s running=0 repeats_end notice=""
  mapfile -t names < <(select_projects)
  # On a new machine these install Kubernetes and QEMU. That time must not count against a project's limit.
  if [[ $selection != @(unit|simulation) ]]; then
    require_kubernetes
    eng/qemu.sh >/dev/null
  fi
  # A run of selected tests does not precompile, which would take longer than it saves.
  [[ ${TESTS:-rare}$filter != @(rare|faults) ]] || eng/precompile.sh || echo "precompiling failed, so the tests will take longer"
  if eng/precompile.sh --check; then export DOTNET_ROOT=$PWD/artifacts/runtime; fi
  # The tests bring their own authorities. Each process that uses TLS would parse the machine's.
  export SSL_CERT_FILE=/dev/null SSL_CERT_DIR=/nonexistent
  # Idle threads of the API server and etcd would spin.
  export GOMAXPROCS=1
  # For what a project prints while it runs.
  exec {console}>&1
  SECONDS=0
  for name in "${names[@]}"; do
    if [[ $running -ge $jobs ]]; then
      wait -n
      running=$((running - 1))
    fi
    { run_project "$name" "$(limit_now)" >"$results/$name.out" 2>&1 || true; cat "$results/$name.out"; } &
    running=$((running + 1))
  done
  wait

  repeats_end=$((SECONDS + repeat_seconds))
  : >"$results/repeated"
  for name in "${names[@]}"; do
    [[ -e $results/$name.sum ]] || echo "0 1 0 0 no result" >"$results/$name.sum"
    read -r _ f _ <"$results/$name.sum"
    ((f == 0)) || repeat_failed "$name" $((repeats_end - SECONDS)) >>"$results/repeated"
    read -r p f s _ <"$results/$name.sum"
    passed=$((passed + p)) failed=$((failed + f)) skipped=$((skipped + s))
  done
  if [[ $((passed + failed)) -eq 0 ]]; then
    failed=1
    echo "no test was run"
  fi

  echo "tests took $SECONDS s; logs and results are in $results"
  # The failures first, then what was flaky.
  sort "$results/repeated"
  ((skipped == 0 || EUID == 0)) || echo "Tests that need root were skipped."
  [[ -z $notice ]] || echo "$notice"
  echo "$passed passed, $failed failed$([[ $skipped -gt 0 ]] && echo ", $skipped skipped")"
  [[ $failed -eq 0 ]]
}

main
