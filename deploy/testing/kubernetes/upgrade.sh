# shellcheck shell=bash
# A rolling upgrade from the released chart and programs, with the default pauses and clients of the name servers
# needs: nodes release
use_name_servers
# The chart of 0.1.0 has no seccompProfile, so its pods are refused here.
cp -r "$SANDBOX/release/deploy/helm/raftmq" old-chart
grep -rq seccompProfile old-chart || sed -i 's/runAsNonRoot: true,/& seccompProfile: { type: RuntimeDefault },/' old-chart/templates/*.yaml
# The old pods may stop before they have left the Service, as docs/upgrade.md says. With today's pause, a failed send is the programs' fault.
grep -q preStop old-chart/templates/broker.yaml ||
  sed -i 's/^\( *\)startupProbe:/\1lifecycle: { preStop: { exec: { command: [sleep, "5"] } } }\n&/' old-chart/templates/broker.yaml
CHART=old-chart VALUES=("${SMALL[@]}" --set image.tag=released)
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
recount orders 'read through the new Service'
