# shellcheck shell=bash
# From the released compose file and programs to today's, one container after the other
# needs: release
use_compose_file "$SANDBOX/release/deploy/docker/compose.yml"
sed -i 's/raftmq:[0-9][0-9.]*/raftmq:released/' compose.yml
# A gRPC client asks only its configured endpoints for routes, so the new containers keep the addresses of the old ones.
cat >addresses.yml <<END
services:
  n0: { networks: { default: { ipv4_address: 10.90.0.100 } } }
  n1: { networks: { default: { ipv4_address: 10.90.0.101 } } }
  n2: { networks: { default: { ipv4_address: 10.90.0.102 } } }
networks:
  default: { ipam: { config: [{ subnet: 10.90.0.0/24 }] } }
END
export COMPOSE_FILE=compose.yml:compose.override.yml:addresses.yml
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
same 10.90.0.102 "$(address_of "$SCENARIO-n2-1")"
finish_load
