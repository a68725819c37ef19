# After a change here or in templates/, run deploy/kubernetes/generate.
image:
  repository: raftmq
  # default: appVersion of the chart
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

clusterName: DefaultCluster

# An install is refused for an unknown key or an even broker.replicas; an upgrade only warns. false: an install only warns, too.
strict: true

# A Secret with the key "peer", by which the replicas know each other. It has to be there before:
# kubectl create secret generic raftmq --from-literal=peer="$(head -c 32 /dev/urandom | base64)"
peerSecret: raftmq

# The Service RELEASE-clients: the one address for remoting and gRPC clients, and the brokers' externalAddress.
service:
  # ClusterIP, NodePort or LoadBalancer
  type: ClusterIP
  # Name or address at which clients reach it: a node's for NodePort, the balancer's for LoadBalancer. Default: its name in the cluster.
  host: ""
  # Of the first set. Each further set has the port 10 higher.
  port: 10911
  nodePort: 30911
  # Ports for so many sets that `mqadmin addSet` may add
  spareSets: 2
  # true: the name servers give this address to their clients, too. false: they give the addresses of the pods.
  inNameServerRoutes: false
  annotations: {}
  loadBalancerSourceRanges: []
  # Local keeps the clients' addresses, for policies and quotas. Default: Cluster
  externalTrafficPolicy: ""

# A Secret with the files of one host's directory from `mqadmin initSecurity`; docs/kubernetes.md lists the names for its certificate.
# It enables users and enforced TLS with verified certificates. peerSecret, users and tls are then not needed.
# The name servers accept changes only from the user in its tools.yml, which mqadmin uses in the pods.
#
# An existing installation keeps its other values, and must stop for the switch:
# 1. Before initSecurity, save "peer" as security/peer.secret. With users.secret, save "key" as passwords.key, and a pod's
#    /dev/shm/tools.yml as both tools.yml and admin.yml, with the added line "caFile: ca.pem".
# 2. Upgrade with securitySecret and broker.replicas=0. When the brokers have stopped, upgrade with their former number.
securitySecret: ""

users:
  # A Secret with the keys "username" and "password" of the first super user, and "key", which encrypts stored passwords.
  # With it, clients have to sign as a user. That super user also protects the name servers. Changing the Secret changes no stored password.
  # kubectl create secret generic raftmq-users --from-literal=username=admin --from-literal=password=… \
  #   --from-literal=key="$(head -c 32 /dev/urandom | base64)"
  secret: ""

tls:
  # A Secret with the keys "tls.crt" and "tls.key", for brokers, name servers and the console:
  # kubectl create secret tls raftmq-tls --cert chain.pem --key key.pem
  secret: ""
  # true: refuse clients without TLS. The pods verify no certificate, unless securitySecret is set.
  enforce: false

console:
  ingress:
    # Default: no Ingress; `kubectl port-forward` reaches the console.
    host: ""
    className: ""
    # The Ingress's certificate
    tlsSecret: ""
    annotations: {}
    # The controller has to speak TLS to the pod, and to accept its certificate. Some controllers read that from the Service.
    serviceAnnotations: {}

# These need the Prometheus Operator. The alerts need the PodMonitor.
monitoring:
  podMonitor: false
  alerts: false
  # by which your Prometheus selects both
  labels: {}

namesrv:
  replicas: 2
  # Seconds between the start of one name server and the replacement or start of the next. A Java client caches a pod's old address
  # for 30 s, and cluster DNS for some more. With less, a client may reach no name server while the brokers are replaced.
  minReadySeconds: 40
  # Keys of the name server's settings
  settings: {}
  resources:
    requests: { cpu: 100m, memory: 128Mi }
  storage:
    size: 1Gi
    # default: that of the cluster
    className: ""
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

broker:
  # One StatefulSet each, whose pods hold the sets of that entry: ["broker-a;broker-b;broker-c"]. Small letters, digits and "-".
  # The first set names the StatefulSet and its volumes, so it must stay first.
  # Default: these three sets; an installation with one set keeps one.
  sets: []
  # Pods of each StatefulSet, and voters of each set; an odd number. Change it with `helm upgrade`, not with `kubectl scale`.
  replicas: 3
  # An upgrade is refused if a set would lose its majority while a pod is replaced, because another voter is down or lags.
  # true: accept that pause, for an upgrade that repairs the cluster. Set it back afterwards, because --reuse-values keeps it.
  upgradeWhileDegraded: false
  # Keys of broker.conf for all sets, such as fileReservedTime: 168
  settings: {}
  # Keys of broker.conf whose values are in Secrets: { KEY: { name: SECRET, key: KEY-IN-SECRET } }
  settingsFromSecrets: {}
  # A service account for the brokers alone, which a bucket's role can trust. It has to be there before. Default: the namespace's "default"
  serviceAccountName: ""
  # false: replicas of a set may share a node, to try it. They are lost together then.
  nodeOfItsOwn: true
  # Pods are spread evenly over the zones where that is possible. true: a pod waits until it is.
  requireZones: false
  # above 5 s plus drainTimeout (35 s): a pod first leaves the Service, and then a leader hands over and forwards
  terminationGracePeriodSeconds: 60
  # Longest time for a start
  startupSeconds: 600
  resources:
    requests: { cpu: "1", memory: 2Gi }
  storage:
    size: 100Gi
    className: ""
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podLabels: {}
  podAnnotations: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
