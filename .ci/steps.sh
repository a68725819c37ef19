# shellcheck shell=bash
# Sourced by full: runs the steps of parts, goes on after a failure, and records each result for the code that it ran on.
# The caller defines the array `parts`, a function part_NAME of `step` lines for each, and the functions `usage`, `prepare PART` and
# `inputs PART`, which prints whatever the part's result depends on.

# The time that a step gets to remove its servers, mounts and namespaces.
STOP_SECONDS=60

# tree_hash [PATHSPEC...]: the content of the working tree, with changes that are not committed
tree_hash() {
  { git ls-files -z --cached --others --exclude-standard -- . "$@" | sort -zu | xargs -0 sha256sum -- 2>/dev/null || true; } | sha256sum
}

record_dir() { echo "$CARGO_TARGET_DIR/full/$1/$(inputs "$1" | sha256sum | cut -c1-16)"; }
is_late() { [ -n "$deadline" ] && [ "$SECONDS" -ge "$deadline" ]; }

# run_limited COMMAND...: sets $result to passed, failed, or nothing at the time limit. As a condition it would lose `set -e`.
run_limited() {
  local job end
  set -m
  (trap 'exit 143' TERM; "$@") </dev/null &
  job=$!
  set +m
  while kill -0 "$job" 2>/dev/null && ! is_late; do sleep 0.1 || true; done
  if kill -0 "$job" 2>/dev/null; then
    kill -- "-$job" 2>/dev/null || true
    end=$((SECONDS + STOP_SECONDS)) result=''
    while pgrep --pgroup "$job" --runstates D,R,S,T >/dev/null && [ "$SECONDS" -lt "$end" ]; do sleep 0.1 || true; done
    kill -KILL -- "-$job" 2>/dev/null || true
  elif wait "$job"; then
    result=passed
  else
    result=failed
  fi
}

# step NAME COMMAND...: runs the command unless it has passed on this code
step() {
  local record="$records/${1//\//-}" result='' seconds=0 began
  [ -z "$again" ] || rm -f "$record"
  [ ! -f "$record" ] || read -r result seconds <"$record"
  if [ "$result" != passed ] && ! is_late; then
    printf '\n== %s: %s\n' "$part" "$1"
    run_limited prepare "$part"
    began=$SECONDS
    if [ "$result" = passed ]; then run_limited "${@:2}"; fi
    seconds=$((SECONDS - began))
    printf '== %s: %s: %s, %d s\n' "$part" "$1" "${result:-stopped}" "$seconds"
    if [ "$(record_dir "$part")" != "$records" ]; then
      echo "The code has changed meanwhile, so this result is not recorded."
      [ "$result" = failed ] || result=''
    elif [ -n "$result" ]; then
      mkdir -p "$records"
      echo "$result $seconds" >"$record"
    fi
  fi
  part_results+=" ${result:-open}"
  summary+=("$(printf '%-11s %5d s  %s: %s' "${result:-not yet run}" "$seconds" "$part" "$1")")
}

run_parts() {
  local deadline='' again='' chosen=() summary=() passed=() failed=() open=() part part_results records
  while [ $# != 0 ]; do
    case $1 in
      --list) printf '%s\n' "${parts[@]}"; return ;;
      --again) again=yes ;;
      --status) deadline=0 ;;
      --minutes)
        [[ ${2:-} =~ ^[0-9]{1,6}(\.[0-9]+)?$ ]] || usage
        deadline=$(awk "BEGIN { print int($2 * 60) }")
        shift ;;
      *) declare -F "part_$1" >/dev/null || usage; chosen+=("$1") ;;
    esac
    shift
  done
  [ ${#chosen[@]} != 0 ] || chosen=("${parts[@]}")
  # Ctrl-C does not reach a step's process group.
  trap 'deadline=0' INT TERM
  for part in "${chosen[@]}"; do
    part_results='' records=$(record_dir "$part")
    "part_$part"
    case $part_results in *failed*) failed+=("$part") ;; *open*) open+=("$part") ;; *) passed+=("$part") ;; esac
  done
  printf '%s\n' '' "${summary[@]}" '' "passed: ${passed[*]}" "failed: ${failed[*]}" "not yet run: ${open[*]}"
  printf '%5d s  in all\n' "$SECONDS"
  [ ${#failed[@]} = 0 ] || exit 1
  [ ${#open[@]} = 0 ] || exit 3
}
