{{- include "raftmq.defaults" . }}
{{- $broker := .Values.broker }}
{{- $replicas := int $broker.replicas }}
{{- /* 0 stops all brokers and keeps the sets as they are. */}}
{{- if gt $replicas 0 }}
{{- $statefulSets := list }}
{{- $changes := false }}
{{- $all := include "raftmq.sets" . | fromJsonArray }}
{{- $sets := list }}
{{- range $all }}
  {{- $name := printf "%s-%s" $.Release.Name (splitList ";" . | first) }}
  {{- $statefulSets = append $statefulSets $name }}
  {{- $sets = concat $sets (splitList ";" .) }}
  {{- $present := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name | default dict | dig "spec" "replicas" 0 | int }}
  {{- $changes = or $changes (not (has $present (list 0 $replicas))) }}
{{- end }}
{{- $voters := min 9 (sub $replicas (mod (add1 $replicas) 2)) (int $broker.settings.raftReplicas | default 9) }}
{{- /* A rollback runs the Job that Helm stored with its target revision. So that Job must not depend on the state of that time. */}}
{{- range $job, $event := dict "scale" "pre-upgrade" "rollback" "pre-rollback" }}
{{- $isUpgrade := eq $event "pre-upgrade" }}
{{- with $ }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-{{ $job }}
  annotations:
    helm.sh/hook: {{ $event }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "raftmq.labels" (dict "root" . "component" "scale") | nindent 8 }}
    spec:
      {{- include "raftmq.pod" (dict "root" . "own" $broker) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: scale
          {{- include "raftmq.container" (dict "root" . "script" (print (.Files.Get "files/remaining-sets.sh") (.Files.Get "files/scale.sh"))) | nindent 10 }}
          env:
            {{- include "raftmq.toolEnv" . | nindent 12 }}
            - { name: RELEASE, value: {{ quote .Release.Name }} }
            - { name: STATEFULSETS, value: {{ join " " $statefulSets | quote }} }
            - { name: SETS, value: {{ join " " $sets | quote }} }
            - { name: REPLICAS, value: {{ quote $replicas }} }
            - { name: VOTERS, value: {{ quote $voters }} }
            - { name: CHANGES, value: {{ and $isUpgrade $changes | quote }} }
            - { name: WHILE_DEGRADED, value: {{ and $isUpgrade $broker.upgradeWhileDegraded | quote }} }
          resources: {{ toJson .Values.namesrv.resources }}
      {{- with .Values.securitySecret }}
          volumeMounts: [{{ include "raftmq.securityMount" . }}]
      volumes: [{{ include "raftmq.securityVolume" . }}]
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
