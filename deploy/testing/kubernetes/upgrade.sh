# shellcheck shell=bash
# A rolling upgrade from the released chart and programs, with the default pauses and clients of the name servers
# needs: nodes release
use_name_servers
CHART=$SANDBOX/release/deploy/helm/raftmq VALUES=("${SMALL[@]}" --set image.tag=released)
install
start_load
CHART=$REPO/deploy/helm/raftmq
upgrade --set "image.tag=${IMAGE##*:}"
healthy
same "$IMAGE" "$(pod_field "$BROKERS-0" '.spec.containers[0].image')"
finish_load
no_failed_sends
helm test "$RELEASE" --timeout 120s
CLIENT_ENV=("NAMESRV_ADDR=$SERVICE")
recount orders 'read through the Service'
