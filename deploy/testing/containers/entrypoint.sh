# shellcheck shell=bash
# The names that the image gives to replicas, a set without a leader, and a secret or a store that the container cannot use
self_id() { docker run --rm --network none --hostname mq-2 "$@" raftmq:1.1.0 mqbroker -p 2>/dev/null | sed -n 's/^raftSelfId=//p'; }
same '' "$(self_id)"
same n2 "$(self_id -e 'RAFTMQ_brokerNames=a;b')"
same n7 "$(self_id -e 'RAFTMQ_brokerNames=a;b' -e RAFTMQ_raftSelfId=n7)"
prints tls.server.mode=disabled docker run --rm --network none -e RAFTMQ_tls.server.mode=disabled raftmq:1.1.0 mqbroker -p
refused 'would be ignored' docker run --rm --network none -e RAFTMQ_AUTHENTICATION_ENABLED=true raftmq:1.1.0 mqbroker -p
refused 'would be ignored' docker run --rm --network none -e RAFTMQ_authenticationEnabled=true raftmq:1.1.0 mqbroker -p -c /opt/raftmq/conf/broker.conf

(umask 077 && new_secret >secret)
docker run -d --name lonely --restart unless-stopped --hostname mq-0 -v "$PWD/secret:/run/secrets/raftmq:ro" -e "RAFTMQ_$SMALL_SEGMENTS" \
  -e RAFTMQ_peerSecretFile=/run/secrets/raftmq -e 'RAFTMQ_raftPeers=n0-mq-0:10912;n1-127.0.0.1:1;n2-127.0.0.1:2' raftmq:1.1.0 mqbroker
eventually 60 "the explanation" prints 'no access to /run/secrets/raftmq' docker logs lonely
refused '' docker exec lonely raftmq-health
sleep 3
same 1 "$(docker logs lonely 2>&1 | wc -l)"
chown 10001 secret
eventually 60 "the broker to start" refused 'has no leader' docker exec lonely raftmq-health

# RocketMQ's guides give the folders to its user 3000.
mkdir store
chown 3000:3000 store
docker run -d --name foreign -v "$PWD/store:/home/rocketmq/store" raftmq:1.1.0 sh mqbroker --standalone $SMALL_SEGMENTS
eventually 60 "the explanation" prints 'no access to /home/rocketmq/store' docker logs foreign
docker run -d --name owner --user 3000:3000 -v "$PWD/store:/home/rocketmq/store" raftmq:1.1.0 sh mqbroker --standalone $SMALL_SEGMENTS
eventually 120 "the health check" is_healthy owner
[ -d store/commitlog ]
