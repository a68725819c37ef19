# shellcheck shell=bash
# One container: the line of examples/ serves clients on the host; health check, mqadmin, console, files that it cannot read
run_line=$(sed -n 's/^    docker run -d --name raftmq //p' "$REPO/examples/README.md")
# shellcheck disable=SC2086
docker run -d --name raftmq -e "RAFTMQ_$SMALL_SEGMENTS" -p 8088:8088 $run_line
eventually 120 "the health check" is_healthy raftmq
same 10001 "$(docker exec raftmq id -u)"
docker exec raftmq cat /opt/raftmq/LICENSE | cmp - "$REPO/LICENSE"
docker exec raftmq cat /opt/raftmq/NOTICE | cmp - "$SANDBOX/stage/out/NOTICE"
docker exec raftmq mqadmin updateTopic -c DefaultCluster -t orders
CLIENT_ENV=(NAMESRV_ADDR=localhost:10911 ENDPOINTS=localhost:10911)
# The clients of Docker Desktop have no route to a container.
iptables -I OUTPUT -d "$(address_of raftmq)" -m conntrack ! --ctstate DNAT -j REJECT
start_load
prints 'received: all' java_client examples.Produce
prints DefaultCluster curl -fsSk https://localhost:8088/api/v1/overview
finish_load
iptables -D OUTPUT 1
docker stop -t 60 raftmq
same 0 "$(docker inspect -f '{{.State.ExitCode}}' raftmq)"

# Testcontainers learns the port after the start.
docker run -d --name random -e "RAFTMQ_$SMALL_SEGMENTS" -p 10915 raftmq:1.1.0
eventually 120 "the health check" is_healthy random
address=localhost:$(docker port random 10915 | sed -n '1s/.*://p')
docker exec random mqadmin updateBrokerConfig -b localhost:10911 -k externalAddress -v "$address"
CLIENT_ENV=("NAMESRV_ADDR=$address")
prints 'received: all' java_client examples.Produce
