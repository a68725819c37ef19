# shellcheck shell=bash disable=SC2034
# For the scenarios of kubernetes/. Each has a Helm release of its own name in the namespace that in-namespace has made.
RELEASE=$SCENARIO
BROKERS=$RELEASE-broker-a
NAMESRV=$RELEASE-namesrv
CHART=$REPO/deploy/helm/raftmq
SERVICE=$RELEASE-clients.$NAMESPACE.svc:10911
CLIENT_ENV=("NAMESRV_ADDR=$SERVICE" "ENDPOINTS=$SERVICE")
PAUSE=2

# Small, so that several releases fit beside each other. A stop takes 5 s in place of 35, and the name servers start 5 s apart.
SMALL=(--set "image.repository=${IMAGE%:*},image.tag=${IMAGE##*:},broker.settings.mappedFileSizeCommitLog=4194304"
  --set 'broker.resources.requests.cpu=10m,broker.resources.requests.memory=128Mi,namesrv.resources.requests.cpu=10m')
VALUES=("${SMALL[@]}" --set 'broker.settings.drainTimeout=5000,namesrv.minReadySeconds=5')

has_nodes() { [ "$REPO" = "$SANDBOX/repo" ]; }
# A user's cluster may have fewer nodes than brokers, and pays for its volumes.
has_nodes || VALUES+=(--set 'broker.nodeOfItsOwn=false,broker.storage.size=1Gi')

kubectl() { command kubectl -n "$NAMESPACE" "$@"; }
helm() { command helm -n "$NAMESPACE" "$@"; }
with_clients() { kubectl exec -i clients -- env -C /tmp "$@"; }
mqadmin() { kubectl exec "$NAMESRV-0" -- mqadmin "$@"; }

# healthy [VOTERS [SETS]]: waits until all pods are ready and up to date, and all replicas are voters in sync
# shellcheck disable=SC2120
healthy() {
  kubectl rollout status --timeout=600s "statefulset/$NAMESRV" "statefulset/$BROKERS" >/dev/null
  eventually 240 "healthy sets" sets_are_healthy "${2:-3}" "${1:-3}" mqadmin
}

# create_topic TOPIC [FLAG...]: on all sets, unless the flags name one
create_topic() {
  [ $# != 1 ] || set -- "$1" -c DefaultCluster
  eventually 60 "the topic $1" mqadmin updateTopic -t "$1" -r 2 -w 2 "${@:2}"
}

# install [FLAG...]: a healthy release with the topic "orders"
install() {
  helm install "$RELEASE" "$CHART" "${VALUES[@]}" "$@" >notes
  healthy
  create_topic orders
}

upgrade() { helm upgrade "$RELEASE" "$CHART" --reuse-values --timeout 240s "$@"; }

pod_field() { kubectl get pod "$1" -o "jsonpath={$2}"; }
leader_pod() { mqadmin raftStatus -b "$1" --wide | awk -v pods="$BROKERS" '$4 == "leader" { print pods "-" substr($3, 2) }'; }

is_replaced() { local now; now=$(pod_field "$1" .metadata.uid) && [ "$now" != "$2" ]; }

# delete_pod POD: returns when its successor exists
delete_pod() {
  local before
  before=$(pod_field "$1" .metadata.uid)
  kubectl delete pod "$1" --wait=false
  eventually 180 "a new $1" is_replaced "$1" "$before"
}

# The manual's line for a lost disk
replace_volume() {
  kubectl delete pvc "data-$1" --wait=false
  delete_pod "$1"
}

# before_start POD COMMAND: restarts the pod, which runs the command while no broker has its store open
before_start() {
  kubectl exec -i "$1" -- tee before-start <<<"$2"
  delete_pod "$1"
}

# hold POD: keeps its broker down until the file "hold" is deleted, or the pod is replaced
hold() {
  before_start "$1" 'touch hold; while [ -e hold ]; do sleep 1; done'
  eventually 120 "$1 to be held" kubectl exec "$1" -- test -e hold
}

# forward POD PORT: sets LOCAL_PORT
forward() {
  command kubectl -n "$NAMESPACE" port-forward "$1" ":$2" >"forward-$2" &
  eventually 60 "kubectl port-forward" grep -q 127.0.0.1 "forward-$2"
  LOCAL_PORT=$(sed -n 's/.*127.0.0.1:\([0-9]*\) .*/\1/p' "forward-$2")
}

# init_security [OPTION...]: runs the manual's commands for the Secret RELEASE-security, with the mqadmin of the clients' pod.
# shellcheck disable=SC2120
init_security() {
  mkdir -p "$RELEASE"
  tar -c "$RELEASE" | with_clients tar -x
  with_clients mqadmin initSecurity --out "$RELEASE" --hosts "$RELEASE-clients" "$@" \
    --names={"$RELEASE-clients","$NAMESRV"-{0,1}."$NAMESRV","$BROKERS"-{0..8}."$BROKERS"}{,".$NAMESPACE.svc"}
  with_clients tar -c "$RELEASE" | tar -x
  kubectl create secret generic "$RELEASE-security" --from-file="$RELEASE/$RELEASE-clients" --dry-run=client -o yaml | kubectl apply --server-side -f -
}

# For clients that do not use the cluster's one address. Those of gRPC get a Service of their own: with the pods'
# addresses in its routes, a client can lose all of them between two refreshes.
use_name_servers() {
  kubectl create -f - <<END
apiVersion: v1
kind: Service
metadata: { name: $RELEASE-grpc }
spec: { selector: { app: $BROKERS }, ports: [{ port: 8081 }] }
END
  CLIENT_ENV=("NAMESRV_ADDR=$NAMESRV-0.$NAMESRV:9876;$NAMESRV-1.$NAMESRV:9876" "ENDPOINTS=$RELEASE-grpc:8081")
}

end_scenario() {
  local status=$? pod job mine="app in ($BROKERS, $NAMESRV, $RELEASE-broker-c)" volumes path
  set +e
  trap - ERR
  end_load "$status"
  if [ "$status" != 0 ]; then
    kubectl get pods -o wide | grep -E "^($BROKERS|$NAMESRV|$RELEASE-(scale|rollback|test))"
    kubectl get events --field-selector type=Warning,reason!=FailedScheduling --sort-by=.lastTimestamp | grep -E "/(data-)?($BROKERS|$NAMESRV|$RELEASE-(scale|rollback|test))" | tail -n 8
    for pod in $(kubectl get pods -o name | grep -E "^pod/($BROKERS|$RELEASE-(scale|rollback|test))"); do echo "== $pod"; kubectl logs --tail 8 "$pod"; done
  fi 2>&1 | cut -c1-300
  for job in $(jobs -pr); do kill "$job"; done
  has_nodes && volumes=$(kubectl get pvc -l "$mine" -o 'jsonpath={.items[*].spec.volumeName}')
  kubectl delete statefulset "$BROKERS" "$NAMESRV" --ignore-not-found --cascade=orphan >/dev/null
  kubectl delete pods -l "$mine" --grace-period=1 --wait=false >/dev/null
  helm uninstall "$RELEASE" --ignore-not-found >/dev/null
  kubectl delete pvc -l "$mine" --wait=false >/dev/null
  # The sandbox's volumes are in memory.
  for path in ${volumes:-}; do rm -rf "$SANDBOX/cluster/volumes/${path#volume-}"/*; done 2>/dev/null
  exit "$status"
}
trap end_scenario EXIT
