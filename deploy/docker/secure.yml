# This adds users and verified TLS to compose.yml. In this directory:
#   export COMPOSE_FILE=compose.yml:secure.yml
#   docker compose run --rm init-security
#   docker compose up -d --wait
x-broker: &broker
  command: [mqbroker, --security-dir, /etc/raftmq/security]

x-tools: &tools
  RAFTMQ_CREDENTIALS: /etc/raftmq/security/tools.yml
  # The profile lists every host as a name server.
  NAMESRV_ADDR: namesrv:9876

services:
  # It takes the options of mqadmin initSecurity, such as --renew. It runs as root to give the hosts' directories to the servers' user.
  init-security:
    image: raftmq:1.1.0
    profiles: [tools]
    user: "0"
    network_mode: none
    entrypoint: [sh, -c, 'mqadmin initSecurity --hosts namesrv,n0,n1,n2 --out /security "$$@" && chown -R 10001 /security/*/', sh]
    volumes: ["./security:/security"]
  # Whole directories are mounted, because the mount of a single file would not follow a renewed certificate.
  namesrv:
    command: [mqnamesrv, --security-dir, /etc/raftmq/security]
    environment: *tools
    volumes: ["./security/namesrv:/etc/raftmq/security:ro"]
  # Routes contain the brokers' names, because the certificates cannot list the addresses of future containers.
  n0:
    <<: *broker
    environment: { <<: *tools, RAFTMQ_brokerIP1: n0 }
    volumes: ["./security/n0:/etc/raftmq/security:ro"]
  n1:
    <<: *broker
    environment: { <<: *tools, RAFTMQ_brokerIP1: n1 }
    volumes: ["./security/n1:/etc/raftmq/security:ro"]
  n2:
    <<: *broker
    environment: { <<: *tools, RAFTMQ_brokerIP1: n2 }
    volumes: ["./security/n2:/etc/raftmq/security:ro"]

secrets:
  raftmq:
    file: ./security/n0/peer.secret
