# Written by deploy/kubernetes/generate. Do not edit.
# Two name servers, and three brokers that hold a replica of each of three sets: kubectl apply -f raftmq.yaml
# Before: kubectl create secret generic raftmq --from-literal=peer="$(head -c 32 /dev/urandom | base64)"
# Before you apply it again, `kubectl exec mqbroker-0 -- mqadmin raftStatus` must print no warning.
# Clients use raftmq-clients.NAMESPACE.svc:10911 as their name server (remoting) or endpoint (gRPC).
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mqbroker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: mqbroker }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: mqnamesrv
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: mqnamesrv }
---
# Not in the pods' template, where a change would restart them all.
apiVersion: v1
kind: ConfigMap
metadata:
  name: mqbroker
data:
  replicas: "3"
---
# Names of the replicas. A replica must be found before it is ready: it is ready only when the set has a leader.
apiVersion: v1
kind: Service
metadata:
  name: mqbroker
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: mqbroker }
  ports:
    - { name: remoting, port: 10911 }
    - { name: vip, port: 10909 }
    - { name: raft, port: 10912 }
    - { name: http, port: 5557 }
---
# The one address for clients. Each set has a port, and every broker serves all of these ports.
apiVersion: v1
kind: Service
metadata:
  name: raftmq-clients
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: raftmq
    app.kubernetes.io/instance: "raftmq"
    app.kubernetes.io/component: broker
  ports:
    - { name: set-0, port: 10911, targetPort: 10915 }
    - { name: set-1, port: 10921, targetPort: 10925 }
    - { name: set-2, port: 10931, targetPort: 10935 }
    - { name: set-3, port: 10941, targetPort: 10945 }
    - { name: set-4, port: 10951, targetPort: 10955 }
---
apiVersion: v1
kind: Service
metadata:
  name: mqnamesrv
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: mqnamesrv }
  ports:
    - { name: remoting, port: 9876 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mqbroker
spec:
  serviceName: mqbroker
  replicas: 3
  # The first start needs all replicas at once. An update replaces one pod at a time from the highest number down, but it does not
  # look at the lower pods. So all replicas must be in sync before it begins, which the chart's hook checks and kubectl does not.
  podManagementPolicy: Parallel
  # A pod with an empty volume is ready when its replicas vote again. This margin is for a set that has not admitted the pod yet.
  minReadySeconds: 5
  selector:
    matchLabels: { app: mqbroker }
  template:
    metadata:
      labels:
        app: mqbroker
        app.kubernetes.io/component: broker
        app.kubernetes.io/instance: raftmq
        app.kubernetes.io/name: raftmq
      annotations:
        prometheus.io/path: /metrics
        prometheus.io/port: "5557"
        prometheus.io/scrape: "true"
    spec:
      # Kubernetes would add variables named RAFTMQ_…, and these are settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          # Two replicas on one machine would be lost together, and with them the majority.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: mqbroker }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: mqbroker }
      containers:
        - name: mqbroker
          image: raftmq:1.1.0
          imagePullPolicy: IfNotPresent
          workingDir: /var/lib/raftmq
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          command: [bash, -euc]
          args:
            - |
              number=${HOSTNAME##*-} statefulset=${HOSTNAME%-*} store=${RAFTMQ_storePathRootDir:-$HOME/store}
              # The list is made here, so that scaling restarts no pod. After `kubectl scale` a pod may lie beyond REPLICAS.
              peers=
              for ((n = 0; n < REPLICAS || n <= number; n++)); do peers+="${peers:+;}n$n-$statefulset-$n.$statefulset:10912"; done
              export RAFTMQ_raftSelfId=${RAFTMQ_raftSelfId:-n$number} RAFTMQ_raftPeers=${RAFTMQ_raftPeers:-$peers}
              # For work on the store while no broker has it open. It runs once, also if it fails.
              if [ -f before-start ]; then
                mv before-start before-start.done
                bash -eux before-start.done
              fi
              # The volume of a pod that was scaled away holds replicas that no set takes back. Only the sets' leaders can tell.
              # was_removed SET...: each of them has a leader, and does not count this pod as a member. A set that is down may have its only copy here.
              was_removed() {
                local name
                for name in "$@"; do
                  [[ $(timeout 3 mqadmin raftStatus -b "$name" --json 2>/dev/null) =~ ^.*\"set\":\"$name\".*$ ]] || return 1
                  [[ ${BASH_REMATCH[0]} != *'"leaderId":0'* && ${BASH_REMATCH[0]} != *"\"peerAddr\":\"$HOSTNAME."* ]] || return 1
                done
              }
              # A set that `mqadmin removeSet` has retired has no leader that could tell.
              in_use() { while read -r name; do [ -e "$store/sets/$name/set-removed" ] || echo "$name"; done; }
              kept=$store.removed-$(date -u +%Y%m%dT%H%M%S)
              set_aside() { # FOLDER TO
                mv "$1" "$2"
                echo "This pod was removed from the sets in $1, and joins them anew. The old files are in $kept: delete them to free the space."
              }
              if [ "$number" != 0 ] && [ "$RAFTMQ_raftPeers" = "$peers" ] && [ -d "$store" ]; then
                mapfile -t of_chart < <(tr ';' '\n' <<<"$SETS" | in_use)
                mapfile -t held < <(ls "$store/sets" 2>/dev/null | in_use)
                removed=()
                for name in "${of_chart[@]}"; do ! was_removed "$name" || removed+=("$name"); done
                if [ -n "${of_chart[*]}${held[*]}" ] && [ ${#removed[@]} = ${#of_chart[@]} ] && was_removed "${held[@]}"; then
                  set_aside "$store" "$kept"
                else
                  for name in "${removed[@]}"; do
                    [ -d "$store/sets/$name" ] || continue
                    mkdir -p "$kept"
                    set_aside "$store/sets/$name" "$kept/$name"
                  done
                fi
              fi
              exec raftmq-entrypoint mqbroker
          env:
            # An address, not a name: it becomes part of message ids.
            - { name: RAFTMQ_brokerIP1, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            # Kubernetes copies this label from the node, if its feature PodTopologyLabelsAdmission is on.
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            - { name: REPLICAS, valueFrom: { configMapKeyRef: { name: mqbroker, key: replicas } } }
            - { name: SETS, value: "broker-a;broker-b;broker-c" }
            - { name: NAMESRV_ADDR, value: "mqnamesrv-0.mqnamesrv:9876;mqnamesrv-1.mqnamesrv:9876" }
            - { name: RAFTMQ_brokerClusterName, value: "DefaultCluster" }
            - { name: RAFTMQ_brokerNames, value: "broker-a;broker-b;broker-c" }
            - { name: RAFTMQ_consoleHost, value: "127.0.0.1" }
            - { name: RAFTMQ_externalAddress, value: "raftmq-clients.$(NAMESPACE).svc:10911" }
            - { name: RAFTMQ_metricsExporterType, value: "PROM" }
            - { name: RAFTMQ_metricsPromExporterHost, value: "0.0.0.0" }
            - { name: RAFTMQ_metricsPromExporterPort, value: "5557" }
            - { name: RAFTMQ_namesrvAddr, value: "mqnamesrv-0.mqnamesrv:9876;mqnamesrv-1.mqnamesrv:9876" }
            - { name: RAFTMQ_namesrvRoutesUseExternalAddress, value: "false" }
            - { name: RAFTMQ_peerSecretFile, value: "/etc/raftmq/peer" }
            - { name: RAFTMQ_rack, value: "$(ZONE)" }
          ports:
            - { name: remoting, containerPort: 10911 }
            - { name: vip, containerPort: 10909 }
            - { name: raft, containerPort: 10912 }
            - { name: http, containerPort: 5557 }
            - { name: console, containerPort: 8088 }
          # A follower stops at once. Its clients would reconnect before it has left the Service, and gRPC sends would fail.
          lifecycle:
            preStop:
              exec: { command: [sleep, "5"] }
          # A start reads the end of the log.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          # A restart does not help a busy node, so it takes a minute of failures.
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          # One set without a leader must not take all pods out of the clients' Service.
          readinessProbe:
            httpGet: { path: "/readyz?leaderless=ok", port: http }
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          resources: {"requests":{"cpu":"1","memory":"2Gi"}}
          volumeMounts:
            - { name: data, mountPath: /var/lib/raftmq }
            - { name: secret, mountPath: /etc/raftmq, readOnly: true }
      volumes:
        - { name: secret, secret: { secretName: "raftmq", defaultMode: 0440 } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 100Gi }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: mqnamesrv
spec:
  serviceName: mqnamesrv
  replicas: 2
  # Clients must have found one name server at its new address before the next one is replaced.
  minReadySeconds: 40
  selector:
    matchLabels: { app: mqnamesrv }
  template:
    metadata:
      labels:
        app: mqnamesrv
        app.kubernetes.io/component: namesrv
        app.kubernetes.io/instance: raftmq
        app.kubernetes.io/name: raftmq
    spec:
      # Kubernetes would add variables named RAFTMQ_…, and these are settings.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: mqnamesrv }
      containers:
        - name: mqnamesrv
          image: raftmq:1.1.0
          imagePullPolicy: IfNotPresent
          workingDir: /var/lib/raftmq
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          command: [bash, -euc]
          args:
            - |
              exec raftmq-entrypoint mqnamesrv
          env:
            - { name: NAMESRV_ADDR, value: "mqnamesrv-0.mqnamesrv:9876;mqnamesrv-1.mqnamesrv:9876" }
          ports:
            - { name: remoting, containerPort: 9876 }
          readinessProbe:
            tcpSocket: { port: remoting }
            periodSeconds: 3
            timeoutSeconds: 5
          resources: {"requests":{"cpu":"100m","memory":"128Mi"}}
          volumeMounts:
            - { name: data, mountPath: /var/lib/raftmq }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 1Gi }
