# shellcheck shell=bash disable=SC2034
# Paths and small functions for all scripts of deploy/test.
set -euo pipefail
umask 022
TESTING="$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)"
REPO="$(cd "$TESTING/../.." && pwd)"
# In the sandbox all files are below this folder, where every user may read them.
SANDBOX=/run/raftmq-test
TOOLS="${XDG_CACHE_HOME:-${HOME:-}/.cache}/raftmq/deploy"
[ "$REPO" != $SANDBOX/repo ] || TOOLS=$SANDBOX/tools

say() { printf '%s %s\n' "$(date +%T)" "$*" >&2; }
die() { say "FAILED: $*"; exit 1; }

group_of() {
  local group
  for group in containers kubernetes; do [ ! -f "$TESTING/$group/$1.sh" ] || echo "$group"; done
}

# needs SCENARIO nodes|release|alone
needs() { grep -q "^# needs:.* $2" "$TESTING/$(group_of "$1")/$1.sh"; }

# eventually SECONDS WHAT COMMAND...: repeats the command until it succeeds
eventually() {
  local end=$((SECONDS + $1)) output
  until output=$("${@:3}" 2>&1); do
    [ "$SECONDS" -lt "$end" ] || die "waited $1 s for $2: $output"
    sleep "${PAUSE:-1}"
  done
}

# prints TEXT COMMAND...: it succeeds, and its output has that text
prints() {
  local output
  output=$("${@:2}" 2>&1) && [[ $output = *"$1"* ]] || { echo "expected \"$1\" from ${*:2}, got: $output" >&2; return 1; }
}

# refused TEXT COMMAND...: it fails, and its output has that text
refused() {
  local output
  ! output=$("${@:2}" 2>&1) && [[ $output = *"$1"* ]] || { echo "expected a failure with \"$1\" from ${*:2}, got: $output" >&2; return 1; }
}

same() { [ "$1" = "$2" ] || { echo "expected \"$1\", got \"$2\"" >&2; return 1; }; }

new_secret() { head -c 32 /dev/urandom | base64; }

# sets_are_healthy SETS VOTERS COMMAND...: the command is an mqadmin. So many sets have a leader and so many replicas, all voters in sync.
sets_are_healthy() {
  local status
  status=$("${@:3}" raftStatus --wide) || return 1
  echo "$status"
  awk -v sets="$1" -v voters="$2" '
    /^Warning:/ { bad = 1 }
    $2 ~ /^[0-9]+$/ { rows++; leaders += $4 == "leader"; if ($6 != "true" || $7 != "true") bad = 1 }
    END { exit bad || leaders != sets || rows != sets * voters }' <<<"$status"
}

# rejects_strangers DIR NAMESRV BROKER COMMAND...: the command runs its arguments in a container that has the security directory DIR.
rejects_strangers() {
  local change words
  for change in "updateKvConfig -n $2 -s space -k key -v value" "updateBrokerConfig -b $3 -k fileReservedTime -v 47"; do
    read -ra words <<<"mqadmin $change"
    "${@:4}" "${words[@]}"
    refused 'user' "${@:4}" env -u RAFTMQ_CREDENTIALS "RAFTMQ_TLS=$1/ca.pem" "${words[@]}"
    refused '' "${@:4}" env RAFTMQ_TLS=false "${words[@]}"
  done
}

# presents ADDRESS FILE: the server uses that certificate.
presents() { same "$(openssl x509 -noout -serial -in "$2")" "$(openssl s_client -connect "$1" </dev/null 2>/dev/null | openssl x509 -noout -serial)"; }
