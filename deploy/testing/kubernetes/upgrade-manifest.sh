# shellcheck shell=bash disable=SC2034
# kubectl apply of raftmq.yaml over the released one
# needs: nodes release
BROKERS=mqbroker NAMESRV=mqnamesrv
use_name_servers

# apply FILE IMAGE: with small segments.
apply() {
  sed -e "s|image: raftmq:[0-9][0-9.]*|image: $2|" \
    -e '/name: RAFTMQ_peerSecretFile/{p; s/RAFTMQ_.*/RAFTMQ_mappedFileSizeCommitLog, value: "4194304" }/}' \
    "$1" | kubectl apply -f -
}
apply "$SANDBOX/release/deploy/kubernetes/raftmq.yaml" "${IMAGE%:*}:released"
healthy
create_topic orders
start_load
apply "$REPO/deploy/kubernetes/raftmq.yaml" "$IMAGE"
healthy
same "$IMAGE" "$(pod_field mqbroker-0 '.spec.containers[0].image')"
finish_load
CLIENT_ENV=("NAMESRV_ADDR=raftmq-clients.$NAMESPACE.svc:10911")
recount orders 'read through the Service'
