# Faults for `mqverify --faults`, with deploy/docker/compose.yml. Set COMPOSE_FILE to that file, and run mqverify on the Docker host,
# which must reach the containers' addresses. Each command runs in sh, and $HOST is one of these services.
hosts: [n0, n1, n2]
faults:
  - name: kill
    start: docker compose kill --signal KILL "$HOST"
    heal: docker compose start "$HOST"
  - name: stop
    start: docker compose stop --timeout 5 "$HOST"
    heal: docker compose start "$HOST"
