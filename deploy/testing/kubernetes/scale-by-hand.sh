# shellcheck shell=bash
# kubectl scale from five to three, without the hook. The hook refuses while a majority is at risk, and repairs the sets later.
helm install "$RELEASE" "$CHART" "${VALUES[@]}" --set broker.replicas=5
healthy 5
create_topic orders
start_load

# Three of five voters are a majority, and the two others come back as they were.
kubectl scale "statefulset/$BROKERS" --replicas=3
kubectl wait --for=delete --timeout=120s pod/"$BROKERS"-{3,4}
progress
eventually 60 "the warning" prints '3 of 5 voters reachable' mqadmin raftStatus
kubectl scale "statefulset/$BROKERS" --replicas=5
healthy 5

hold "$BROKERS-1"
refused 'pre-upgrade hooks failed' upgrade --set broker.replicas=3
prints "needs $BROKERS-1 for its majority" kubectl logs "job/$RELEASE-scale"
same 5 "$(kubectl get "statefulset/$BROKERS" -o 'jsonpath={.spec.replicas}')"
kubectl exec "$BROKERS-1" -- rm hold
healthy 5

kubectl scale "statefulset/$BROKERS" --replicas=3
kubectl wait --for=delete --timeout=120s pod/"$BROKERS"-{3,4}
upgrade --set broker.replicas=3
healthy 3

# These volumes do not know yet that their replicas were removed. Without the hook the pods join as learners.
kubectl scale "statefulset/$BROKERS" --replicas=5
kubectl rollout status --timeout=300s "statefulset/$BROKERS"
upgrade --set broker.replicas=5
healthy 5
finish_load

# Below a majority the sets stop, and go on when the pods are back.
kubectl scale "statefulset/$BROKERS" --replicas=1
kubectl wait --for=delete --timeout=120s pod/"$BROKERS"-{1,2,3,4}
kubectl scale "statefulset/$BROKERS" --replicas=5
healthy 5
recount orders 'after a time with one pod'
