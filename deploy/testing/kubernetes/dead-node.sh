# shellcheck shell=bash
# A node dies silently under clients of the Service. The manual's taint moves its broker to another node.
# needs: nodes alone
install
start_load
# The clients and the pod that runs mqadmin have to survive.
for n in 0 1 2; do
  pod=$BROKERS-$n
  node=$(pod_field "$pod" .spec.nodeName)
  [ "$node" = "$(pod_field clients .spec.nodeName)" ] || [ "$node" = "$(pod_field "$NAMESRV-0" .spec.nodeName)" ] || break
done
before=$(pod_field "$pod" .metadata.uid)
kubelet=$(<"$SANDBOX/cluster/$node/kubelet.pid")
addresses=$(kubectl get pods --field-selector "spec.nodeName=$node" -o 'jsonpath={.items[*].status.podIP}')
tasks() { ctr --address "$SANDBOX/cluster/$node/run/containerd/containerd.sock" -n k8s.io tasks "$@"; }

# silence -I|-D: all nodes share one bridge, so a node is silent when the packets of its pods are dropped there.
silence() {
  local address side
  for address in $addresses; do
    for side in -s -d; do iptables -w "$1" FORWARD $side "$address" -j DROP; done
  done
}

revive() {
  silence -D
  kill -CONT "$kubelet"
  kubectl taint node "$node" node.kubernetes.io/out-of-service-
}

# Later scenarios need the node, even if this one fails.
trap 'code=$?; set +e; trap - ERR; revive; (exit $code); end_scenario' EXIT
kill -STOP "$kubelet"
silence -I
for task in $(tasks list --quiet); do tasks kill --signal SIGKILL "$task" || true; done

kubectl wait --for=condition=Ready=Unknown --timeout=180s "node/$node"
kubectl taint node "$node" node.kubernetes.io/out-of-service=nodeshutdown:NoExecute
eventually 240 "a new $pod" is_replaced "$pod" "$before"
healthy
[ "$node" != "$(pod_field "$pod" .spec.nodeName)" ]

# A client may wait for minutes on a silent connection. So the test demands no limit, and its figures show the pause.
trap end_scenario EXIT
revive
kubectl wait --for=condition=Ready --timeout=180s "node/$node"
finish_load
