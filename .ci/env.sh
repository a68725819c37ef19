# shellcheck shell=bash
# Sourced by run, release and full: the environment of a check.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# A container has no locale, and Java then takes arguments and output for ASCII.
export LC_ALL=C.UTF-8
# shellcheck source=../scripts/env.sh
. scripts/env.sh
# shellcheck source=steps.sh
. .ci/steps.sh
bin="$CARGO_TARGET_DIR/release"
# Every test and server notes the warnings and errors that it reaches, for scripts/unreached-logs.
RAFTMQ_REACHED_LOGS=$(scripts/unreached-logs --file)
export RAFTMQ_REACHED_LOGS
# In memory, fsync is quick, and parallel clusters do not wait for one disk.
weeks=/dev/shm/raftmq-week

week() { "$bin/raftmq-jepsen" week --dir "$weeks" "$@"; }

upgrade_under_clients() { interop/upgrade "$(scripts/old-binaries "$BASELINE_COMMIT")"; }

# The tests run without a network, so they are built before.
s3_tests() {
  ./test --test bucket --no-run
  bucket/with-s3 ./test --test bucket -- --ignored
}

lint_workflows() {
  local actionlint
  actionlint=$(scripts/tool actionlint)
  # Without shellcheck, actionlint would silently skip the steps' commands.
  command -v shellcheck >/dev/null || install_packages shellcheck
  "$actionlint" .github/workflows/*.yml
}
