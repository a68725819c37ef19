# shellcheck shell=bash
# A security directory: strangers change nothing, certificates are verified and renewed; the hook, helm test and a restart work
init_security
install --set "securitySecret=$RELEASE-security,peerSecret=missing"
in_broker() { kubectl exec "$BROKERS-0" -- "$@"; }
# The brokers have looked this name up before its pod existed, and DNS caches that for some seconds.
eventually 60 "the second name server" in_broker mqadmin clusterList -n "$NAMESRV-1.$NAMESRV:9876"
rejects_strangers /etc/raftmq-security "$NAMESRV-1.$NAMESRV:9876" "$SERVICE" in_broker
refused 'TLS fails' in_broker mqadmin brokerStatus -b "$(pod_field "$BROKERS-1" .status.podIP):10911"
prints /etc/raftmq-security/ca.pem mqadmin getBrokerConfig -b broker-a
helm test "$RELEASE" --timeout 120s

mqadmin createUser -c DefaultCluster -u shop -p shop-password
mqadmin createAcl -c DefaultCluster -s User:shop -r 'Topic:orders,Group:orders-*' -a Pub,Sub,Get -d Allow
verify="-Dtls.test.mode.enable=false -Dtls.client.authServer=true -Dtls.client.trustCertPath=$RELEASE/ca.pem"
CLIENT_ENV+=(ACCESS_KEY=shop SECRET_KEY=shop-password "JAVA_TOOL_OPTIONS=-Dtls.enable=true $verify")
start_load

init_security --renew
# Only the hook can make the new pods voters.
upgrade --set broker.replicas=5
healthy 5
upgrade --set broker.replicas=3
healthy
for server in "$NAMESRV-0:9876" "$BROKERS-0:10911"; do
  certificate=$RELEASE/$RELEASE-clients/cert.pem
  eventually 180 "the new Secret in $server" prints "$(cat "$certificate")" kubectl exec "${server%:*}" -- cat /etc/raftmq-security/cert.pem
  forward "${server%:*}" "${server#*:}"
  eventually 30 "the new certificate of $server" presents "localhost:$LOCAL_PORT" "$certificate"
done

# The pods keep their names, and get new addresses.
upgrade --set broker.podAnnotations.restarted=once
healthy
finish_load
