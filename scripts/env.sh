# shellcheck shell=bash
# Sourced by quickstart and test: where builds go, what they need, how they are made. Prints to stderr only.

RAFTMQ_ROOT="$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)"
# The previous release, 1.1.0. The checks of the libraries and of upgrades compare with it.
BASELINE_COMMIT=d87243f3

SHIPPED_BINARIES=(mqadmin mqbench mqbroker mqnamesrv mqstore mqverify)

: "${CARGO_TARGET_DIR:=$RAFTMQ_ROOT/target}"
[[ $CARGO_TARGET_DIR = /* ]] || CARGO_TARGET_DIR="$PWD/$CARGO_TARGET_DIR"
export CARGO_TARGET_DIR

# rustup's folder is not on the PATH of a shell that was open when it was installed.
if ! command -v cargo >/dev/null && [ -x "${CARGO_HOME:-${HOME:-}/.cargo}/bin/cargo" ]; then
  export PATH="${CARGO_HOME:-${HOME:-}/.cargo}/bin:$PATH"
fi

# jemalloc's build makes a second library that nobody links, and compiles every source for it again.
export MAKEFLAGS="${MAKEFLAGS:-} STATIC_LIBS=lib/libjemalloc_pic.a"

fail() { echo "${0##*/}: $*" >&2; exit 1; }

# libclang.so.1 or libclang-14.so.1, but not libclang-cpp.so.14
has_libclang() {
  local dir
  [ -z "${LIBCLANG_PATH:-}" ] || return 0
  for dir in /usr/lib/llvm-*/lib /usr/lib/*-linux-gnu /usr/lib64 /usr/lib /usr/local/lib; do
    if compgen -G "$dir/libclang.so*" >/dev/null || compgen -G "$dir/libclang-[0-9]*.so*" >/dev/null; then return 0; fi
  done
  return 1
}

has_libfaketime() { compgen -G '/usr/lib/*/faketime/libfaketime.so.1' >/dev/null; }

# ensure_build_tools: Rust, what RocksDB and jemalloc are compiled with, and RocksDB itself, which cargo would take longer for
ensure_build_tools() {
  install_compilers
  if [ "$(uname -s)" = Linux ]; then
    compile_rocksdb >&2 || echo "RocksDB is left to cargo, which takes longer." >&2
  fi
}

# Two builds that begin together would both compile it: the second waits for the first, and finds it done.
compile_rocksdb() {
  local -x XDG_CACHE_HOME="${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}"
  local cache="$XDG_CACHE_HOME/raftmq"
  # Without a lock file that can be written it is compiled all the same.
  if command -v flock >/dev/null && { mkdir -p "$cache" && touch "$cache/rocksdb.lock"; } 2>/dev/null; then
    flock -n "$cache/rocksdb.lock" true || echo "Another build compiles RocksDB: waiting for it."
    flock "$cache/rocksdb.lock" "$RAFTMQ_ROOT/scripts/rocksdb"
  else
    "$RAFTMQ_ROOT/scripts/rocksdb"
  fi
}

install_compilers() {
  command -v cargo >/dev/null || fail "Rust is missing; see https://rustup.rs"
  local missing=()
  { command -v c++ && command -v make; } >/dev/null || missing+=(build-essential)
  has_libclang || missing+=(libclang-dev)
  [ ${#missing[@]} -eq 0 ] || install_packages "${missing[@]}"
}

# install_packages NAME...: Debian's, where that can be done
install_packages() {
  local root=()
  if [ "$(id -u)" != 0 ]; then
    command -v sudo >/dev/null || fail "please install as root: $*"
    root=(sudo)
  fi
  command -v apt-get >/dev/null || fail "please install the equivalents of Debian's $*"
  echo "Installing $* with apt-get." >&2
  "${root[@]}" apt-get update -qq >&2 || fail "apt-get update failed; please install $*"
  "${root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >&2 ||
    fail "apt-get could not install $*"
}

# wrapped COMMAND…: a command whose cargo calls scripts/rustc-wrapper. A wrapper of the user, such as sccache, still runs.
wrapped() { RAFTMQ_USER_RUSTC_WRAPPER=${RUSTC_WRAPPER:-} RUSTC_WRAPPER="$RAFTMQ_ROOT/scripts/rustc-wrapper" "$@"; }

# beside_rocksdb COMMAND…: a command that calls cargo, on a machine that may have no RocksDB yet. RocksDB is compiled at the same time,
# because cargo does not keep all processors busy.
beside_rocksdb() {
  local compiling
  if [ "$(uname -s)" != Linux ] || ! command -v flock >/dev/null || "$RAFTMQ_ROOT/scripts/rocksdb" --is-there; then
    ensure_build_tools
    wrapped "$@"
    return
  fi
  install_compilers
  "$RAFTMQ_ROOT/scripts/rocksdb" --tell-cargo
  # Through a pipe it prints whole lines, which can stand between cargo's.
  compile_rocksdb > >(cat >&2) 2>&1 &
  compiling=$!
  if RAFTMQ_ROCKSDB_PID=$compiling wrapped "$@"; then return; fi
  if wait "$compiling"; then return 1; fi
  echo "RocksDB is left to cargo, which takes longer." >&2
  wrapped "$@"
}

# build_workspace [--bin NAME…]: dependencies are always those of the whole workspace, so that each is built once with one set of features
build_workspace() { cargo build --release --workspace "$@" && use_chosen_binaries; }

# use_chosen_binaries: after a build, copies the shipped binaries from the directory RAFTMQ_BINARIES over cargo's, so that every test and
# script starts them. The next build without that variable puts cargo's back.
use_chosen_binaries() {
  [ -z "${RAFTMQ_BINARIES:-}" ] || cp --remove-destination "${SHIPPED_BINARIES[@]/#/$RAFTMQ_BINARIES/}" "$CARGO_TARGET_DIR/release"
}
