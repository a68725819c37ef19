# shellcheck shell=bash
# The compose file with secure.yml: strangers change nothing, and certificates are verified and renewed under load
use_compose_file "$REPO/deploy/docker/compose.yml"
rm raftmq.secret
export COMPOSE_FILE=compose.yml:$REPO/deploy/docker/secure.yml:compose.override.yml
compose run --rm -T init-security
compose up -d --no-build --wait
in_broker() { docker exec "$SCENARIO-n1-1" "$@"; }
in_broker mqadmin updateTopic -c DefaultCluster -t orders -r 2 -w 2
rejects_strangers /etc/raftmq/security namesrv:9876 n0:10911 in_broker
refused 'TLS fails' in_broker mqadmin brokerStatus -b "$(address_of "$SCENARIO-n0-1"):10911"
console() { curl -fsS --cacert security/ca.pem "$@" https://localhost:8088/api/v1/overview; }
refused 401 console
prints DefaultCluster console -u "admin:$(sed -n 's/^secretKey: "\(.*\)"/\1/p' security/admin.yml)"

mqadmin createUser -c DefaultCluster -u shop -p shop-password
mqadmin createAcl -c DefaultCluster -s User:shop -r 'Topic:orders,Group:orders-*' -a Pub,Sub,Get -d Allow
for name in n0 n1 n2; do echo "$(address_of "$SCENARIO-$name-1") $name"; done | cat /etc/hosts - >hosts
find_brokers
verify="-Dtls.test.mode.enable=false -Dtls.client.authServer=true -Dtls.client.trustCertPath=$PWD/security/ca.pem"
CLIENT_ENV+=(ACCESS_KEY=shop SECRET_KEY=shop-password "JAVA_TOOL_OPTIONS=-Dtls.enable=true $verify -Djdk.net.hosts.file=$PWD/hosts")
start_load
cp security/namesrv/cert.pem old.pem
compose run --rm -T init-security --renew
refused differ cmp old.pem security/namesrv/cert.pem
eventually 30 "the name server's new certificate" presents localhost:9876 security/namesrv/cert.pem
eventually 30 "a broker's new certificate" presents "$(address_of "$SCENARIO-n0-1"):10911" security/n0/cert.pem
healthy
finish_load 'certificates renewed'
no_failed_sends
in_broker mqstore backup localhost:10912 backup

# A directory that cannot be used must not leave a server open.
cp -a security/namesrv damaged
with_damaged() { docker run --rm --network none -v "$PWD/damaged:/security:ro" "$@" --security-dir /security --check; }
for program in mqnamesrv mqbroker; do refused 'Permission denied' with_damaged --user 3000 raftmq:1.1.0 $program; done
refused 'unexpected argument' with_damaged raftmq:1.1.0 mqnamesrv -c /dev/null
sed -i /^innerClient/d damaged/security.conf
refused 'found no innerClient' with_damaged raftmq:1.1.0 mqnamesrv
