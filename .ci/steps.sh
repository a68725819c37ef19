# shellcheck shell=bash
# Sourced by run, release and full: declares steps, runs the chosen ones, and prints their results and times.

# The time that a step gets to remove its servers, mounts and namespaces.
STOP_SECONDS=60

declare -A commands=()
names=() chosen=() failed=() summary=()
# No step runs after so many seconds. Empty: no limit.
deadline=''

usage() { sed -n '2,/^# shellcheck/{/^# shellcheck/d; s/^# \{0,1\}//p}' ".ci/${0##*/}" >&2; exit 2; }

# step NAME COMMAND...: declares a step. A name may have the form PART/STEP.
step() {
  names+=("$1")
  commands[$1]=$(printf '%q ' "${@:2}")
}

# choose [STEP|PART...]: sets $chosen, to all steps if none is named
choose() {
  local word name before
  [ $# != 0 ] || chosen=("${names[@]}")
  for word in "$@"; do
    before=${#chosen[@]}
    for name in "${names[@]}"; do
      if [[ $name = "$word" || $name = "$word"/* ]]; then chosen+=("$name"); fi
    done
    [ ${#chosen[@]} != "$before" ] || { echo "There is no step $word. The steps: ${names[*]}" >&2; exit 2; }
  done
}

# shuffle SEED: puts the chosen steps into an order that depends only on the seed
shuffle() {
  local name
  mapfile -t chosen < <(for name in "${chosen[@]}"; do echo "$(sha256sum <<<"$1 $name") $name"; done | sort | awk '{ print $NF }')
}

is_late() { [ -n "$deadline" ] && [ "$SECONDS" -ge "$deadline" ]; }

# run_limited COMMAND...: sets $result to passed, FAILED, or stopped at the deadline. As a condition it would lose `set -e`.
run_limited() {
  local job end
  set -m
  (trap 'exit 143' TERM; "$@") </dev/null &
  job=$!
  set +m
  while kill -0 "$job" 2>/dev/null && ! is_late; do sleep 0.2 || true; done
  if kill -0 "$job" 2>/dev/null; then
    kill -- "-$job" 2>/dev/null || true
    end=$((SECONDS + STOP_SECONDS)) result=stopped
    while pgrep --pgroup "$job" --runstates D,R,S,T >/dev/null && [ "$SECONDS" -lt "$end" ]; do sleep 0.1 || true; done
    kill -KILL -- "-$job" 2>/dev/null || true
  elif wait "$job"; then
    result=passed
  else
    result=FAILED
  fi
}

# run_steps [--until-failure]: runs the chosen steps. Before each one it calls `prepare NAME`, if the caller has defined that, and does not
# count this time. Exit status: 1 if a step has failed, 130 after Ctrl-C. A step that the deadline stops is no failure.
run_steps() {
  local name result began total=0 interrupted=''
  # Ctrl-C does not reach a step's process group.
  trap 'deadline=0 interrupted=yes' INT TERM
  for name in "${chosen[@]}"; do
    ! is_late || break
    printf '\n== %s\n' "$name"
    result=passed
    if declare -F prepare >/dev/null; then run_limited prepare "$name"; fi
    began=$SECONDS
    if [ "$result" = passed ]; then run_limited eval "${commands[$name]}"; fi
    total=$((total + SECONDS - began))
    summary+=("$(printf '%-7s %5d s  %s' "$result" $((SECONDS - began)) "$name")")
    echo "== ${summary[-1]}"
    if [ "$result" = FAILED ]; then
      failed+=("$name")
      [ "${1:-}" != --until-failure ] || break
    fi
  done
  printf '%s\n' '' "${summary[@]}"
  printf '%13d s  in all\n' "$total"
  if [ ${#failed[@]} != 0 ]; then
    echo "Repeat the failed steps: ${repeat_command:-.ci/${0##*/}} ${failed[*]}"
    exit 1
  fi
  [ -z "$interrupted" ] || exit 130
}
