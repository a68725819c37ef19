# shellcheck shell=bash
# From the released compose file and programs to today's, one container after the other
# needs: release
use_compose_file "$SANDBOX/release/deploy/docker/compose.yml"
# Its ulimits are refused where the hard limit is lower.
sed -i '/ulimits:/d; /nofile:/d; s/raftmq:[0-9][0-9.]*/raftmq:released/' compose.yml
compose up -d --no-build
healthy
mqadmin updateTopic -c DefaultCluster -t orders -r 2 -w 2
find_brokers
start_load

use_compose_file "$REPO/deploy/docker/compose.yml"
for name in namesrv n0 n1 n2; do
  compose up -d --no-build --no-deps --wait $name
  healthy
done
same 4 "$(docker ps --format '{{.Image}}' | grep -c raftmq:1.1.0)"
finish_load
