# shellcheck shell=bash
# Runs the checks of .ci/run, and reports their results. Stages run in subshells, so the results are
# collected in files below $results.
: "${results:?}" "${plan:?}"
touch "$results"/{counts,failures,files,skips,times}

SLOWEST_FILES=20

say() { printf '\n=== %s (%d s)\n' "$*" "$SECONDS"; }

# Usage: count PASSED FAILED
count() { echo "$1 $2" >>"$results/counts"; }

fail() {
  echo "FAILED: $*" | tee -a "$results/failures"
  count 0 1
}

has_failed() { grep -qv ' 0$' "$results/counts"; }

# Runs a command as one check. The stage continues if it fails.
check() {
  say "$*"
  if "$@"; then count 1 0; else fail "$*"; fi
}

# Runs a command that starts test/all.ts, and counts its tests. The stage continues if it fails.
tests() {
  local log="$results/tests-$BASHPID.log" status=0 line node command
  # The test files would fill the screen.
  command=$(sed -E 's/ [^ ]+\.ts\b//g' <<<"$*")
  say "$command"
  node="Node $(node --version)"
  PROGLOG_REQUIRE_ALL=1 "$@" 2>&1 | tee "$log" || status=$?
  # The output of a failed test reaches from its mark to the next mark or empty line.
  awk -v heading="$command ($node)" '
    /^(✔|﹣|✖|slowest files:)/ || /^$/ { inside = /^✖/; lines = 0 }
    (inside && lines++ < 60) || /^(failed: .*MISSING|repeat: )/ { if (!seen++) print "--- " heading; print }
  ' "$log" >>"$results/failures"
  sed -nE "s/^skipped: .*/& ($node)/p" "$log" >>"$results/skips"
  # At a low priority, a file's duration is mostly the wait for an idle CPU.
  if [[ $1 != .ci/when-idle ]]; then
    sed -nE "s/^ +[0-9.]+ s [^ ]+\.ts$/& ($node)/p" "$log" >>"$results/files"
  fi
  line=$(grep -E '^[0-9]+ passed, [0-9]+ failed$' "$log" | tail -n 1 || true)
  if [[ $line =~ ^([0-9]+)\ passed,\ ([0-9]+)\ failed$ ]]; then
    count "${BASH_REMATCH[1]}" "${BASH_REMATCH[2]}"
    if ((status != 0 && BASH_REMATCH[2] == 0)); then fail "$command (exit code $status)"; fi
  else
    fail "$command (no summary line)"
  fi
}

# Prints the seconds of the run, and the machine's CPU seconds: normal priority, low priority, idle.
clocks() {
  awk -v now="$SECONDS" '$1 == "cpu" { printf "%d %d %d %d", now, ($2 + $4 + $7 + $8) / 100, $3 / 100, ($5 + $6) / 100 }' /proc/stat
}
RUN_START=$(clocks)

# Usage: record_time LABEL START, where START is an earlier output of `clocks`.
record_time() {
  echo "$2 $(clocks)" | awk -v label="$1" '{
    printf "%7d s %-24s CPU: %5d s busy, %5d s low priority, %5d s idle\n", $5 - $1, label, $6 - $2, $7 - $3, $8 - $4
  }' >>"$results/times"
}

# The failures come last, because readers of a long log start at its end.
print_summary() {
  say "slowest files"
  sort -rn "$results/files" | sed -n "1,${SLOWEST_FILES}p"
  say "stages"
  record_time total "$RUN_START"
  cat "$results/times"
  say "included and left out"
  cat "$plan/summary" "$results/skips"
  if [[ -s $results/failures ]]; then
    say "failures"
    head -n 400 "$results/failures"
    say "failures in short"
    awk '/^(---|FAILED|failed:|✖)|Error/ && !seen[$0]++ && shown++ < 40' "$results/failures" | cut -c 1-300
  fi
  if has_failed; then
    printf '\nAnother commit may select another group and seed. After the fix, this must pass:\n    %s\n\n' "$(<"$plan/command")"
  fi
  awk '{ passed += $1; failed += $2 } END { printf "%d passed, %d failed\n", passed, failed }' "$results/counts"
}
