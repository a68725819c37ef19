# shellcheck shell=bash
# The compose file: up --wait, a leader killed, then down and up
use_compose_file "$REPO/deploy/docker/compose.yml"
compose up -d --no-build --wait
# Without waiting: --wait has promised a leader.
compose exec -T n1 mqadmin updateTopic -c DefaultCluster -t orders -r 2 -w 2
same 3 "$(mqadmin raftStatus --wide | grep -c ' leader ')"
prints DefaultCluster curl -fsSk https://localhost:8088/api/v1/overview
find_brokers
start_load
leader=$SCENARIO-$(mqadmin raftStatus -b broker-a --wide | awk '$4 == "leader" { print $3 }')-1
pid=$(docker inspect -f '{{.State.Pid}}' "$leader")
# A stopped container has the pid 0, which would mean our own process group.
[ "$pid" != 0 ] || die "$leader does not run"
kill -KILL "$pid"
eventually 120 "the restart" prints 1 docker inspect -f '{{.RestartCount}}' "$leader"
healthy
finish_load 'a leader killed'

compose down --timeout 3
compose up -d --no-build --wait
healthy
recount orders 'after down and up'
