# shellcheck shell=bash
# Sourced by the scripts beside it: what a release is made of.
#
#   VERSION             default: that of Cargo.toml
#   SOURCE_DATE_EPOCH   the time everything gets; default: that of the last commit, so that the same sources give the same bytes
#   PROFILE             how the programs were compiled; default: release, as `make build` does
#   BIN                 where they are; default: in that profile's folder
#   ARCH, STRIP         for cross-compiled programs: the architecture in the archive's name, and its strip. This machine must be able to
#                       run the programs, for example with qemu, because the manual pages are made from their --help.
# shellcheck source=../scripts/env.sh
. "$(dirname "${BASH_SOURCE[0]}")/../scripts/env.sh"

# shellcheck disable=SC2034  # used by the scripts
PROGRAMS=(mqnamesrv mqbroker mqadmin mqstore)
: "${VERSION:=$(sed -n 's/^version = "\(.*\)"/\1/p;T;q' "$RAFTMQ_ROOT/Cargo.toml")}"
: "${SOURCE_DATE_EPOCH:=$(git -C "$RAFTMQ_ROOT" log -1 --format=%ct)}"
[ -n "$SOURCE_DATE_EPOCH" ] || fail "there is no git history here: set SOURCE_DATE_EPOCH"
: "${BIN:=$CARGO_TARGET_DIR/${PROFILE:-release}}"
export VERSION SOURCE_DATE_EPOCH BIN
umask 022

[ -x "$BIN/mqbroker" ] || fail "there are no programs in $BIN: make build"
for name in mqbench mqverify; do [ ! -e "$BIN/$name" ] || PROGRAMS+=("$name"); done

# An empty folder that is gone when the script ends.
scratch=$(mktemp -d "${TMPDIR:-/tmp}/raftmq-package.XXXXXX")
trap 'rm -rf "$scratch"' EXIT

# without_sources FOLDER: in its pages, links out of docs/ become plain text, because only the sources have what they lead to
without_sources() { sed -i -E 's,\[([^]]*)\]\(\.\./[^)]*\),\1,g' "$1"/*.md; }

# one_time FOLDER: the same time and the same rights for all, whoever packs it
one_time() {
  chmod -R u=rwX,go=rX "$1"
  find "$1" -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +
}
