{{- /* Parts that the pods of brokers, name servers, the hook and the test share. `own` is .Values.broker or .Values.namesrv. */ -}}

{{- /* All that Pod Security's level "restricted" asks of a pod, and where the pod may run. */ -}}
{{- define "raftmq.pod" -}}
# Kubernetes would add variables named RAFTMQ_…, and these are settings.
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.own $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A container that runs `script`, a text for bash. With `isServer`, the script must end with the server's command. */ -}}
{{- define "raftmq.container" -}}
image: {{ include "raftmq.image" .root }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
workingDir: /var/lib/raftmq
securityContext:
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
command: [bash, -euc]
args:
  - |
    {{- if .root.Values.users.secret }}
    {{- .root.Files.Get "files/user.sh" | trim | nindent 4 }}
    {{- end }}
    {{- .script | trim | nindent 4 }}
    {{- if and .isServer .root.Values.securitySecret }} --security-dir /etc/raftmq-security{{ end }}
{{- end }}

{{- /* With these mqadmin needs no flags in any pod. */ -}}
{{- define "raftmq.toolEnv" -}}
- { name: NAMESRV_ADDR, value: {{ include "raftmq.namesrvAddr" . | quote }} }
{{- if .Values.securitySecret }}
- { name: RAFTMQ_TLS, value: /etc/raftmq-security/ca.pem }
{{- if not .Values.users.secret }}
- { name: RAFTMQ_CREDENTIALS, value: /etc/raftmq-security/tools.yml }
{{- end }}
{{- else if .Values.tls.enforce }}
- { name: RAFTMQ_TLS, value: "true" }
{{- end }}
{{- with .Values.users.secret }}
- { name: RAFTMQ_CREDENTIALS, value: /dev/shm/tools.yml }
- { name: SUPER_USER, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: username } } }
- { name: SUPER_PASSWORD, valueFrom: { secretKeyRef: { name: {{ quote . }}, key: password } } }
{{- end }}
{{- end }}

{{- /* A server's variables. `settings` are the chart's; those of the values replace them. */ -}}
{{- define "raftmq.serverEnv" -}}
{{- $settings := .settings -}}
{{- if .root.Values.tls.secret -}}
  {{- $_ := set $settings "tls.server.certPath" "/etc/raftmq-tls/tls.crt" -}}
  {{- $_ := set $settings "tls.server.keyPath" "/etc/raftmq-tls/tls.key" -}}
{{- end -}}
{{- if .root.Values.tls.enforce }}{{ $_ := set $settings "tls.server.mode" "enforcing" }}{{ end -}}
{{- range $key, $value := .own.settings }}{{ $_ := set $settings $key $value }}{{ end -}}
{{- range $key, $from := .own.settingsFromSecrets }}{{ $_ := unset $settings $key }}{{ end -}}
{{ include "raftmq.toolEnv" .root }}
{{- range $key, $value := $settings }}
- { name: RAFTMQ_{{ $key }}, value: {{ toJson $value | trimAll "\"" | quote }} }
{{- end }}
{{- range $key, $from := .own.settingsFromSecrets }}
- { name: RAFTMQ_{{ $key }}, valueFrom: { secretKeyRef: {{ toJson $from }} } }
{{- end }}
{{- range .own.extraEnv }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "raftmq.securityMount" -}}
{ name: security, mountPath: /etc/raftmq-security, readOnly: true }
{{- end }}

{{- define "raftmq.securityVolume" -}}
{ name: security, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
{{- end }}

{{- define "raftmq.serverMounts" -}}
- { name: data, mountPath: /var/lib/raftmq }
{{- with .root.Values.securitySecret }}
- {{ include "raftmq.securityMount" . }}
{{- end }}
{{- if .root.Values.tls.secret }}
- { name: tls, mountPath: /etc/raftmq-tls, readOnly: true }
{{- end }}
{{- range .own.extraVolumeMounts }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "raftmq.serverVolumes" -}}
{{- with .root.Values.securitySecret }}
- {{ include "raftmq.securityVolume" . }}
{{- end }}
{{- with .root.Values.tls.secret }}
- { name: tls, secret: { secretName: {{ quote . }}, defaultMode: 0440 } }
{{- end }}
{{- range .own.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{- define "raftmq.volume" -}}
- metadata: { name: data }
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .className }}
    storageClassName: {{ . }}
    {{- end }}
    resources:
      requests: { storage: {{ .size }} }
{{- end }}
