# Faults for `mqverify --faults`, with the chart's release "raftmq". Run mqverify in a pod that has kubectl, whose service account may
# get, list, watch and delete pods, and get, list and watch StatefulSets. Each command runs in sh, and $HOST is one of these pods.
hosts: [raftmq-broker-a-0, raftmq-broker-a-1, raftmq-broker-a-2]
timeoutSeconds: 300
faults:
  - name: kill
    start: kubectl delete pod "$HOST" --grace-period=1
    heal: kubectl rollout status "statefulset/${HOST%-*}"
  - name: stop
    start: kubectl delete pod "$HOST"
    heal: kubectl rollout status "statefulset/${HOST%-*}"
