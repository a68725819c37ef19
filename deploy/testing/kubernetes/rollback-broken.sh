# shellcheck shell=bash
# A rollback to a revision that once changed the number of pods repairs sets that have no majority
helm install "$RELEASE" "$CHART" "${VALUES[@]}" --set broker.replicas=1 >/dev/null
healthy 1
upgrade --set broker.replicas=3
healthy
create_topic orders
upgrade --set broker.podAnnotations.round=three
healthy
start_load
finish_load 'before the outage'

for n in 2 1; do hold "$BROKERS-$n"; done
helm rollback "$RELEASE" 2 --timeout 240s
healthy
recount orders 'after the rollback'
