# shellcheck shell=bash
# The chart refuses bad values, its generated files are up to date, and the API server takes all its objects
# needs: nodes
"$REPO/deploy/kubernetes/generate" --check
helm lint --quiet "$CHART"

try() { helm install "$RELEASE" "$CHART" --dry-run=server "$@"; }
refused 'broker.replica is not a key' try --set broker.replica=5
refused 'broker.storage.sise is not a key' try --set broker.storage.sise=5Gi
refused 'use an odd number' try --set broker.replicas=2
refused 'needs service.host' try --set service.type=NodePort
prints 'WARNING: broker.replicas is 2' try --set broker.replicas=2,strict=false
prints 'ask for no user' try --set service.type=LoadBalancer
prints 'not verify certificates' try --set tls.enforce=true
try --set securitySecret=mine,tls.enforce=true,console.ingress.host=console.test >notes
refused '' grep WARNING notes

# No Prometheus Operator runs here. These definitions make the API server take its two kinds, and check no field.
for kind in PodMonitor PrometheusRule; do
  kubectl apply -f - <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: ${kind,,}s.monitoring.coreos.com }
spec:
  group: monitoring.coreos.com
  scope: Namespaced
  names: { kind: $kind, plural: ${kind,,}s }
  versions: [{ name: v1, served: true, storage: true, schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } } }]
END
done
kubectl wait --for=condition=Established crd --all

cat >values.yaml <<'END'
clusterName: 123
imagePullSecrets: [{ name: mine }]
service: { type: LoadBalancer, host: mq.test, annotations: { a: b }, loadBalancerSourceRanges: [10.0.0.0/8], externalTrafficPolicy: Local }
users: { secret: users }
tls: { secret: tls, enforce: true }
console: { ingress: { host: console.test, className: mine, tlsSecret: tls, annotations: { a: b }, serviceAnnotations: { a: b } } }
monitoring: { podMonitor: true, alerts: true, labels: { release: prometheus } }
namesrv: &pods
  nodeSelector: { kubernetes.io/os: linux }
  tolerations: [{ key: dedicated, operator: Exists }]
  priorityClassName: system-cluster-critical
  podLabels: { team: a }
  podAnnotations: { a: b }
  extraEnv: [{ name: TZ, value: UTC }]
  extraVolumes: [{ name: more, emptyDir: {} }]
  extraVolumeMounts: [{ name: more, mountPath: /more }]
  storage: { className: fast }
broker:
  <<: *pods
  sets: [a;b, c]
  requireZones: true
  serviceAccountName: of-brokers
  settings: { flushDiskType: SYNC_FLUSH, metricsExporterType: PROM }
  settingsFromSecrets: { quotas: { name: more, key: quotas } }
END
helm template "$RELEASE" "$CHART" -f values.yaml --skip-tests >objects.yaml
kubectl apply --dry-run=server --server-side --warnings-as-errors -f objects.yaml
same "$(grep -c -- '- alert:' "$REPO/deploy/monitoring/raftmq.rules.yml")" "$(grep -c -- '- alert:' objects.yaml)"
# Only the two StatefulSets of brokers get the account, and so the bucket's role.
same 2 "$(grep -c 'serviceAccountName: "of-brokers"' objects.yaml)"
