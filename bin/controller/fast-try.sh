#!/bin/sh
# Starts or stops the cluster of RocketMQ's quick start for automatic fail-over: a name server with a controller, and two brokers.
# Further KEY=VALUE arguments go to the brokers. Exit status: 0 done, 1 the set has not formed, 2 wrong usage.
set -eu
home=$(cd "$(dirname "$0")/../.." && pwd -P)
conf=$home/conf/controller/quick-start
logs=$HOME/logs/rocketmqlogs
max_seconds=120

# processes_of NAME prints the ids of the servers that run with that settings file.
processes_of() {
  # shellcheck disable=SC2013  # These paths have no blanks.
  for file in $(grep -lzxFs -- "--configFile=$conf/$1.conf" /proc/[0-9]*/cmdline); do
    # The list may have grep itself, which has ended by now.
    if [ -e "$file" ]; then basename "${file%/cmdline}"; fi
  done
}

start() {
  program=$1 name=$2
  shift 2
  [ -z "$(processes_of "$name")" ] || return 0
  nohup "$home/bin/$program" "--configFile=$conf/$name.conf" "$@" >"$logs/fast-try-$name.out" 2>&1 &
}

fail() {
  echo "$1: see $logs/fast-try-*.out" >&2
  exit 1
}

await_set() {
  end=$(($(date +%s) + max_seconds))
  while sleep 1; do
    for name in namesrv broker-n0 broker-n1; do
      [ -n "$(processes_of $name)" ] || fail "$name has ended"
    done
    if "$home/bin/mqadmin" getControllerMetaData -n 127.0.0.1:9876 >/dev/null 2>&1; then return; fi
    [ "$(date +%s)" -lt "$end" ] || fail "broker-a has no witness after $max_seconds s"
  done
}

stop() {
  for name in "$@"; do
    for pid in $(processes_of "$name"); do kill "$pid"; done
  done
  for name in "$@"; do
    while [ -n "$(processes_of "$name")" ]; do sleep 0.2; done
  done
}

case "${1:-}" in
  start)
    shift
    mkdir -p "$logs"
    start mqnamesrv namesrv
    start mqbroker broker-n0 "$@"
    start mqbroker broker-n1 "$@"
    await_set
    echo "broker-a runs with two replicas and a witness. Its name server is 127.0.0.1:9876."
    ;;
  stop)
    stop broker-n0 broker-n1
    stop namesrv
    ;;
  *) echo "Usage: fast-try.sh start [KEY=VALUE...] | stop" >&2; exit 2 ;;
esac
