#!/usr/bin/env bash
# Repeats each failed test of a result file once, alone:
#
#   eng/repeat.sh RESULTS.json SECONDS PROGRAM [ARGUMENT...]
#
# PROGRAM is the test program. The output has a line for each test that had failed: "flaky: NAME" if it passes now, else "FAILED NAME: MESSAGE".
# All repeats together may take SECONDS. A test that finds no time left has failed.
set -euo pipefail

results=$1 seconds=$2
shift 2
again=${results%.json}.again

# Captured terminal output contains control characters, which are not valid JSON.
failed_tests() {
  tr -d '\000-\037' <"$results" | jq -r '.results.tests[] | select(.status == "failed")
    | ["\(.extra.type).\(.extra.method)", .name[0:200], (.message // "")[0:400]] | @tsv'
}

passes() {
  local method=$1 left=$((seconds - SECONDS)) code=0
  shift
  ((left > 0)) || return 1
  timeout --kill-after=10 "$left" "$@" -noColor -noLogo -method "$method" -result-ctrf "$again.json" >>"$again.log" 2>&1 </dev/null || code=$?
  # A name that selects no test is not a pass.
  [[ $code -eq 0 ]] && tr -d '\000-\037' <"$again.json" | jq -e '.results.summary | .passed > 0 and .failed == 0' >/dev/null
}

rm -f "$again".{json,log}
previous="" verdict=""
# Rows of one theory follow each other and are repeated together.
while IFS=$'\t' read -r method name message; do
  if [[ $method != "$previous" ]]; then
    if passes "$method" "$@"; then verdict=flaky; else verdict=FAILED; fi
    previous=$method
  fi
  if [[ $verdict == flaky ]]; then echo "flaky: $name"; else echo "FAILED $name: $message"; fi
done < <(failed_tests | sort)
