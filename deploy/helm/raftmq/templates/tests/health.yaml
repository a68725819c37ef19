{{- include "raftmq.defaults" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ .Release.Name }}-test
  labels:
    {{- include "raftmq.labels" (dict "root" . "component" "test") | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "raftmq.pod" (dict "root" . "own" .Values.broker) | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      {{- include "raftmq.container" (dict "root" . "script" (print (.Files.Get "files/remaining-sets.sh") (.Files.Get "files/test.sh"))) | nindent 6 }}
      env:
        {{- include "raftmq.toolEnv" . | nindent 8 }}
        - { name: SETS, value: {{ include "raftmq.sets" . | fromJsonArray | join ";" | replace ";" " " | quote }} }
        - { name: SERVICE, value: "{{ .Release.Name }}-clients:{{ int .Values.service.port }}" }
      resources: {{ toJson .Values.namesrv.resources }}
  {{- with .Values.securitySecret }}
      volumeMounts: [{{ include "raftmq.securityMount" . }}]
  volumes: [{{ include "raftmq.securityVolume" . }}]
  {{- end }}
