# shellcheck shell=bash
# Sourced by run and full: the environment of a check, and steps that print their time.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# shellcheck source=../scripts/env.sh
. scripts/env.sh
bin="$CARGO_TARGET_DIR/release"
# Every test and server notes the warnings and errors that it reaches, for scripts/unreached-logs.
RAFTMQ_REACHED_LOGS=$(scripts/unreached-logs --file)
export RAFTMQ_REACHED_LOGS

step_times=() running=''

# step NAME COMMAND...: the first step that fails ends the script
step() {
  running=$1 began=$SECONDS
  printf '\n== %s\n' "$running"
  "${@:2}"
  step_times+=("$(printf '%5d s  %s' $((SECONDS - began)) "$running")")
  printf '== %s: %d s\n' "$running" $((SECONDS - began))
  running=''
}

print_times() {
  [ -z "$running" ] || step_times+=("$(printf '%5d s  %s: FAILED' $((SECONDS - began)) "$running")")
  [ ${#step_times[@]} = 0 ] || printf '%s\n' '' "${step_times[@]}" "$(printf '%5d s  in all' "$SECONDS")"
}
trap print_times EXIT
