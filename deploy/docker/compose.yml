# A name server, and three brokers that hold a replica of each of three sets. Once: head -c 32 /dev/urandom | base64 > deploy/docker/raftmq.secret
# Then: docker compose -f deploy/docker/compose.yml up -d --build --wait
x-broker: &broker
  image: raftmq:1.1.0
  command: [mqbroker]
  working_dir: /var/lib/raftmq
  depends_on: [namesrv]
  restart: unless-stopped
  secrets: [raftmq]
  # above drainTimeout (35 s): a stop hands the leadership over first
  stop_grace_period: 60s

x-set: &set
  RAFTMQ_brokerClusterName: DefaultCluster
  RAFTMQ_brokerNames: broker-a;broker-b;broker-c
  RAFTMQ_namesrvAddr: namesrv:9876
  RAFTMQ_raftPeers: n0-n0:10912;n1-n1:10912;n2-n2:10912
  RAFTMQ_peerSecretFile: /run/secrets/raftmq
  RAFTMQ_metricsExporterType: PROM

services:
  namesrv:
    image: raftmq:1.1.0
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    command: [mqnamesrv]
    restart: unless-stopped
    ports: ["9876:9876"]
    volumes: ["namesrv:/var/lib/raftmq"]
  n0:
    <<: *broker
    environment: { <<: *set, RAFTMQ_raftSelfId: n0 }
    # the console: https://localhost:8088
    ports: ["127.0.0.1:${CONSOLE_PORT:-8088}:8088"]
    volumes: ["n0:/var/lib/raftmq"]
  n1:
    <<: *broker
    environment: { <<: *set, RAFTMQ_raftSelfId: n1 }
    volumes: ["n1:/var/lib/raftmq"]
  n2:
    <<: *broker
    environment: { <<: *set, RAFTMQ_raftSelfId: n2 }
    volumes: ["n2:/var/lib/raftmq"]

secrets:
  raftmq:
    file: ./raftmq.secret

volumes:
  namesrv:
  n0:
  n1:
  n2:
