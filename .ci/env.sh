# shellcheck shell=bash
# Sourced by run and full: the environment of a check.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# A container has no locale, and Java then takes arguments and output for ASCII.
export LC_ALL=C.UTF-8
# shellcheck source=../scripts/env.sh
. scripts/env.sh
bin="$CARGO_TARGET_DIR/release"
# Every test and server notes the warnings and errors that it reaches, for scripts/unreached-logs.
RAFTMQ_REACHED_LOGS=$(scripts/unreached-logs --file)
export RAFTMQ_REACHED_LOGS
