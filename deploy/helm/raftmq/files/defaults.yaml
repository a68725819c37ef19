# Written by deploy/kubernetes/generate. Do not edit.
image:
  repository: raftmq
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []
clusterName: DefaultCluster
strict: true
peerSecret: raftmq
service:
  type: ClusterIP
  host: ""
  port: 10911
  nodePort: 30911
  spareSets: 2
  inNameServerRoutes: false
  annotations: {}
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
securitySecret: ""
users:
  secret: ""
tls:
  secret: ""
  enforce: false
console:
  ingress:
    host: ""
    className: ""
    tlsSecret: ""
    annotations: {}
    serviceAnnotations: {}
monitoring:
  podMonitor: false
  alerts: false
  labels: {}
namesrv:
  replicas: 2
  minReadySeconds: 40
  settings: {}
  resources:
    requests: { cpu: 100m, memory: 128Mi }
  storage:
    size: 1Gi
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
  sets: []
  replicas: 3
  upgradeWhileDegraded: false
  settings: {}
  settingsFromSecrets: {}
  serviceAccountName: ""
  nodeOfItsOwn: true
  requireZones: false
  terminationGracePeriodSeconds: 60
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
