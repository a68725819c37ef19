{{- /* Checks of the values. values.schema.json would refuse upgrades, too, and so lock out installations that run. */ -}}

{{- /* Every template begins with this. `helm upgrade --reuse-values` leaves out the defaults of keys that are new. */ -}}
{{- define "raftmq.defaults" -}}
{{- include "raftmq.fill" (dict "given" .Values "defaults" (.Files.Get "files/defaults.yaml" | fromYaml)) -}}
{{- end }}

{{- define "raftmq.fill" -}}
{{- range $key, $default := omit .defaults "resources" -}}
  {{- if not (hasKey $.given $key) -}}
    {{- $_ := set $.given $key $default -}}
  {{- else if kindIs "map" $default -}}
    {{- include "raftmq.fill" (dict "given" (get $.given $key) "defaults" $default) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* A map that is empty by default takes any key. */ -}}
{{- define "raftmq.unknownKeys" -}}
{{- range $key, $value := .given -}}
  {{- $default := get $.defaults $key -}}
  {{- if not (hasKey $.defaults $key) -}}
    {{- printf "%s%s is not a key of this chart; it has %s\n" $.path $key (keys $.defaults | sortAlpha | join ", ") -}}
  {{- else if and (kindIs "map" $default) $default (kindIs "map" $value) (ne $key "resources") -}}
    {{- include "raftmq.unknownKeys" (dict "given" $value "defaults" $default "path" (printf "%s%s." $.path $key)) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{- /* A line for each mistake that an installation can run with. A parent chart adds the three omitted keys. */ -}}
{{- define "raftmq.mistakes" -}}
{{- $given := omit .Values "global" "enabled" "tags" -}}
{{- include "raftmq.unknownKeys" (dict "given" $given "defaults" (.Files.Get "files/defaults.yaml" | fromYaml) "path" "") -}}
{{- $replicas := int .Values.broker.replicas -}}
{{- if eq (mod $replicas 2) 0 -}}
  {{- printf "broker.replicas is %v: use an odd number, because an even one survives no more failures than the one below it, which is the number of voters\n" .Values.broker.replicas -}}
{{- else if gt $replicas 9 -}}
  {{- printf "broker.replicas is %d: a set has at most 9 voters\n" $replicas -}}
{{- end -}}
{{- if and .Values.console.ingress.host (not .Values.users.secret) (not .Values.securitySecret) -}}
  {{- print "console.ingress.host without users.secret: anybody who reaches the Ingress can read all messages\n" -}}
{{- end -}}
{{- end }}

{{- define "raftmq.check" -}}
{{- $mistakes := include "raftmq.mistakes" . -}}
{{- if and $mistakes .Release.IsInstall .Values.strict -}}
  {{- fail (printf "\n%sCorrect the values, or set strict=false." $mistakes) -}}
{{- end -}}
{{- if not (has .Values.service.type (list "ClusterIP" "NodePort" "LoadBalancer")) -}}
  {{- fail (printf "service.type is %v: use ClusterIP, NodePort or LoadBalancer" .Values.service.type) -}}
{{- end -}}
{{- if and (eq .Values.service.type "NodePort") (not .Values.service.host) -}}
  {{- fail "service.type=NodePort needs service.host: the name or address at which clients reach the nodes" -}}
{{- end -}}
{{- end }}
