{{- include "raftmq.defaults" . }}
{{- $namesrv := .Values.namesrv }}
{{- $part := dict "root" . "own" $namesrv "component" "namesrv" }}
{{- $name := printf "%s-namesrv" .Release.Name }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: {{ $name }} }
  ports:
    - { name: remoting, port: 9876 }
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
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
spec:
  serviceName: {{ $name }}
  replicas: {{ $namesrv.replicas }}
  # Clients must have found one name server at its new address before the next one is replaced.
  minReadySeconds: {{ int $namesrv.minReadySeconds }}
  selector:
    matchLabels: { app: {{ $name }} }
  template:
    metadata:
      labels:
        {{- include "raftmq.labels" $part | fromYaml | merge (dict "app" $name) | mergeOverwrite (deepCopy $namesrv.podLabels) | toYaml | nindent 8 }}
      {{- with $namesrv.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "raftmq.pod" $part | nindent 6 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: {{ $name }} }
      containers:
        - name: mqnamesrv
          {{- include "raftmq.container" (dict "root" . "isServer" true "script" "exec raftmq-entrypoint mqnamesrv") | nindent 10 }}
          env:
            {{- include "raftmq.serverEnv" (dict "root" . "own" $namesrv "settings" (dict)) | nindent 12 }}
          ports:
            - { name: remoting, containerPort: 9876 }
          readinessProbe:
            tcpSocket: { port: remoting }
            periodSeconds: 3
            timeoutSeconds: 5
          resources: {{ toJson $namesrv.resources }}
          volumeMounts:
            {{- include "raftmq.serverMounts" $part | nindent 12 }}
      {{- with include "raftmq.serverVolumes" $part | trim }}
      volumes:
        {{- nindent 8 . }}
      {{- end }}
  volumeClaimTemplates:
    {{- include "raftmq.volume" $namesrv.storage | nindent 4 }}
