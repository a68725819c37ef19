# shellcheck shell=bash
# mqverify with the shipped faults for compose
use_compose_file "$REPO/deploy/docker/compose.yml"
compose up -d --no-build --wait
healthy
mkdir bin
printf '#!/bin/sh\nshift\nexec "%s" "$@"\n' "$TOOLS/compose/bin/docker-compose" | install /dev/stdin bin/docker
prints mqverify docker exec "$SCENARIO-n0-1" mqverify --version
PATH=$PWD/bin:$PATH "$SANDBOX/stage/out/mqverify" -n 127.0.0.1:9876 --faults "$REPO/conf/faults/compose.yml" --seconds 60 --interval 2 \
  --hold 3 --seed 1 -y || die "$(cat mqverify/faults.log)"
