{{- include "raftmq.defaults" . }}
{{- include "raftmq.check" . }}
{{- $broker := .Values.broker }}
{{- $part := dict "root" . "own" $broker "component" "broker" }}
{{- range $sets := include "raftmq.sets" . | fromJsonArray }}
{{- $name := printf "%s-%s" $.Release.Name (splitList ";" $sets | first) }}
{{- $settings := dict
  "brokerClusterName" $.Values.clusterName
  (ternary "brokerNames" "brokerName" (contains ";" $sets)) $sets
  "namesrvAddr" (include "raftmq.namesrvAddr" $)
  "rack" "$(ZONE)"
  "externalAddress" (include "raftmq.externalAddress" (dict "root" $ "namespace" "$(NAMESPACE)"))
  "namesrvRoutesUseExternalAddress" $.Values.service.inNameServerRoutes
  "peerSecretFile" "/etc/raftmq/peer"
  "metricsExporterType" "PROM"
  "metricsPromExporterPort" 5557
  "metricsPromExporterHost" "0.0.0.0"
  "consoleHost" "127.0.0.1" }}
{{- with $.Values.console.ingress.host }}
{{- $settings = merge (dict "consoleHost" "0.0.0.0" "consoleNames" .) $settings }}
{{- end }}
{{- if $.Values.users.secret }}
{{- $settings = merge (dict "authenticationEnabled" true "authorizationEnabled" true "authenticationKeyFile" "/etc/raftmq-users/key") $settings }}
{{- end }}
{{- if $.Values.tls.enforce }}
{{- $_ := set $settings "tls.enable" true }}
{{- end }}
# Names of the replicas. A replica must be found before it is ready: it is ready only when the set has a leader.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: {{ $name }} }
  ports:
    - { name: remoting, port: 10911 }
    - { name: vip, port: 10909 }
    - { name: raft, port: 10912 }
    - { name: http, port: 5557 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: {{ $name }} }
---
# Not in the pods' template, where a change would restart them all.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
data:
  replicas: {{ int $broker.replicas | quote }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}
  replicas: {{ $broker.replicas }}
  # The first start needs all replicas at once. An update replaces one pod at a time from the highest number down, but it does not
  # look at the lower pods. So all replicas must be in sync before it begins, which the chart's hook checks and kubectl does not.
  podManagementPolicy: Parallel
  # A pod with an empty volume is ready when its replicas vote again. This margin is for a set that has not admitted the pod yet.
  minReadySeconds: 5
  selector:
    matchLabels: { app: {{ $name }} }
  template:
    metadata:
      labels:
        {{- include "raftmq.labels" $part | fromYaml | merge (dict "app" $name) | mergeOverwrite (deepCopy $broker.podLabels) | toYaml | nindent 8 }}
      annotations:
        {{- merge (deepCopy $broker.podAnnotations) (dict "prometheus.io/scrape" "true" "prometheus.io/port" "5557" "prometheus.io/path" "/metrics") | toYaml | nindent 8 }}
    spec:
      {{- include "raftmq.pod" $part | nindent 6 }}
      {{- with $broker.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ $broker.terminationGracePeriodSeconds }}
      {{- if $broker.nodeOfItsOwn }}
      affinity:
        podAntiAffinity:
          # Two replicas on one machine would be lost together, and with them the majority.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: {{ $name }} }
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ if $broker.requireZones }}DoNotSchedule{{ else }}ScheduleAnyway{{ end }}
          labelSelector:
            matchLabels: { app: {{ $name }} }
      containers:
        - name: mqbroker
          {{- include "raftmq.container" (dict "root" $ "isServer" true "script" ($.Files.Get "files/start-broker.sh")) | nindent 10 }}
          env:
            {{- if $.Values.securitySecret }}
            {{- $_ := set $settings "brokerIP1" (printf "$(POD).%s.$(NAMESPACE).svc" $name) }}
            # brokerIP1 is the pod's name, because no certificate can list the addresses of future pods.
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            {{- else if not (hasKey $broker.settings "brokerIP1") }}
            # An address, not a name: it becomes part of message ids.
            - { name: RAFTMQ_brokerIP1, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            {{- end }}
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            # Kubernetes copies this label from the node, if its feature PodTopologyLabelsAdmission is on.
            - { name: ZONE, valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } } }
            - { name: REPLICAS, valueFrom: { configMapKeyRef: { name: {{ $name }}, key: replicas } } }
            - { name: SETS, value: {{ quote $sets }} }
            {{- include "raftmq.serverEnv" (dict "root" $ "own" $broker "settings" $settings) | nindent 12 }}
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
            failureThreshold: {{ div (int $broker.startupSeconds) 2 }}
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
          resources: {{ toJson $broker.resources }}
          volumeMounts:
            {{- include "raftmq.serverMounts" $part | nindent 12 }}
            - { name: secret, mountPath: /etc/raftmq, readOnly: true }
            {{- if $.Values.users.secret }}
            - { name: users, mountPath: /etc/raftmq-users, readOnly: true }
            {{- end }}
      volumes:
        {{- /* An installation's earlier secrets stay mounted, so that a broker refuses a security directory with other ones. */}}
        - { name: secret, secret: { secretName: {{ quote $.Values.peerSecret }}, defaultMode: 0440{{ if $.Values.securitySecret }}, optional: true{{ end }} } }
        {{- with $.Values.users.secret }}
        - { name: users, secret: { secretName: {{ quote . }}, defaultMode: 0440, items: [{ key: key, path: key }] } }
        {{- end }}
        {{- with include "raftmq.serverVolumes" $part | trim }}{{ nindent 8 . }}{{ end }}
  volumeClaimTemplates:
    {{- include "raftmq.volume" $broker.storage | nindent 4 }}
---
{{- end }}
