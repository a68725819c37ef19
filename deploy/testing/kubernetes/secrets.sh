# shellcheck shell=bash
# Users, enforced TLS and a setting come from Secrets; the hook and helm test work with them; then the switch to securitySecret
# shellcheck disable=SC2016
password='p@ss "w\ord" $(x) &=:#1'
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 1 -subj /CN=raftmq-test -keyout tls.key -out tls.crt \
  -addext subjectAltName=DNS:localhost
kubectl create secret tls "$RELEASE-tls" --cert tls.crt --key tls.key
kubectl create secret generic "$RELEASE-users" --from-literal=username=admin --from-literal=password="$password" --from-literal=key="$(new_secret)"
kubectl create secret generic "$RELEASE-more" --from-literal=hours=17
install --set "users.secret=$RELEASE-users,tls.secret=$RELEASE-tls,tls.enforce=true" \
  --set "broker.settingsFromSecrets.fileReservedTime.name=$RELEASE-more,broker.settingsFromSecrets.fileReservedTime.key=hours"

mqadmin createUser -c DefaultCluster -u shop -p shop-password
mqadmin createAcl -c DefaultCluster -s User:shop -r 'Topic:orders,Group:orders-*' -a Pub,Sub,Get -d Allow
CLIENT_ENV+=(ACCESS_KEY=shop SECRET_KEY=shop-password JAVA_TOOL_OPTIONS=-Dtls.enable=true)
start_load

mqadmin getBrokerConfig -b broker-a | grep -E '^fileReservedTime *= *17$'
in_broker() { kubectl exec "$BROKERS-0" -- "$@"; }
in_broker mqadmin brokerStatus -b localhost:10911 >/dev/null
refused '' in_broker env -u RAFTMQ_CREDENTIALS mqadmin brokerStatus -b localhost:10911
refused '' in_broker env -u RAFTMQ_TLS mqadmin brokerStatus -b localhost:10911
forward "$BROKERS-0" 10911
openssl s_client -connect "localhost:$LOCAL_PORT" -CAfile tls.crt -verify_return_error -brief </dev/null
forward "$BROKERS-0" 8088
prints DefaultCluster curl -fsS -u "admin:$password" "http://localhost:$LOCAL_PORT/api/v1/overview"

# The password is in no object but its Secret, and not on the volume.
same '' "$(kubectl get statefulsets,configmaps,pods -o yaml | grep -F 'p@ss')"
same '' "$(in_broker grep -rlF 'p@ss' .)"

helm test "$RELEASE" --timeout 120s
upgrade --set broker.replicas=5
healthy 5
finish_load

# The manual's switch to a security directory keeps the users and the messages.
mkdir "$RELEASE"
in_broker cat /etc/raftmq/peer >"$RELEASE/peer.secret"
in_broker cat /etc/raftmq-users/key >"$RELEASE/passwords.key"
{ in_broker cat /dev/shm/tools.yml && echo 'caFile: ca.pem'; } | tee "$RELEASE/admin.yml" >"$RELEASE/tools.yml"
init_security
upgrade --set "broker.replicas=0,securitySecret=$RELEASE-security"
kubectl wait --for=delete --timeout=120s pod -l "app=$BROKERS"
upgrade --set broker.replicas=5
healthy 5
refused 'TLS fails' in_broker mqadmin brokerStatus -b "$(pod_field "$BROKERS-1" .status.podIP):10911"
recount orders 'with a security directory'
