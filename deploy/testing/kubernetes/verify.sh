# shellcheck shell=bash
# mqverify in a pod, with the shipped faults for Kubernetes
install
kubectl create role mqverify --verb=get,list,watch,delete --resource=pods
kubectl create role mqverify-statefulsets --verb=get,list,watch --resource=statefulsets
for role in mqverify mqverify-statefulsets; do kubectl create rolebinding $role --role=$role --serviceaccount="$NAMESPACE:default"; done
with_clients install -D /dev/stdin bin/kubectl <"$(type -P kubectl)"
sed "s/raftmq-broker-a/$BROKERS/g" "$REPO/conf/faults/kubernetes.yml" | with_clients tee faults.yml >/dev/null
with_clients sh -c 'PATH=/tmp/bin:$PATH exec "$@"' sh mqverify -n "$NAMESRV-0.$NAMESRV:9876;$NAMESRV-1.$NAMESRV:9876" --faults faults.yml \
  --seconds 75 --interval 2 --hold 0 --seed 1 -y || die "$(with_clients cat mqverify/faults.log)"
