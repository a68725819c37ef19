# shellcheck shell=bash
# kubectl rollout restart of the brokers: the Service takes every connection, and no send fails
install
start_load
# A client reconnects only once for each pod, and would seldom meet a stopped pod that is still in the Service.
address=$(kubectl get service "$RELEASE-clients" -o 'jsonpath={.spec.clusterIP}')
with_clients bash -c "until rm $RELEASE.done 2>/dev/null; do true 3<>/dev/tcp/$address/10911 && echo connected; sleep 0.02; done" >connections 2>&1 &
connecting=$!
eventually 60 "a connection" grep -q connected connections
kubectl rollout restart "statefulset/$BROKERS"
healthy
with_clients touch "$RELEASE.done"
wait "$connecting"
same '' "$(grep -vx connected connections | sort | uniq -c)"
finish_load
no_failed_sends
