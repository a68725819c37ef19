# shellcheck shell=bash
# One set is restored from a backup of the running cluster, while clients use the two other sets
helm install "$RELEASE" "$CHART" "${VALUES[@]}"
healthy
create_topic ledger -b broker-b
for set in broker-a broker-c; do create_topic orders -b $set; done
start_load ledger
finish_load 'before the backup'
start_load orders
kubectl exec "$BROKERS-0" -- mqstore backup localhost:10912 backup --peer-secret-file /etc/raftmq/peer

mqadmin deleteTopic -c DefaultCluster -t ledger
# shellcheck disable=SC2016 # the pod expands it
before_start "$BROKERS-0" 'rm -rf new; mqstore restore backup new/sets/broker-b --set broker-b --raft-self-id n0 --replace
  [ ! -e store/sets/broker-b ] || mv store/sets/broker-b old-$(date +%s)
  mv new/sets/broker-b store/sets; rm -r new'
for n in 1 2; do
  kubectl wait --for=condition=Ready --timeout=240s "pod/$BROKERS-$((n - 1))"
  before_start "$BROKERS-$n" 'rm -r store/sets/broker-b'
done
healthy
finish_load 'the other sets'
recount ledger 'the restored set'
