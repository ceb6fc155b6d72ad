{{- define "ottla.labels" -}}
{app.kubernetes.io/name: ottla, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "ottla.domain" -}}
{{ .Release.Name }}-nodes.{{ .Release.Namespace }}.svc
{{- end }}

{{- define "ottla.secret" -}}
{{ .Values.secret | default .Release.Name | quote }}
{{- end }}

{{/* `helm upgrade --reuse-values` can lack the value. */}}
{{- define "ottla.shutdownWait" -}}
{{ hasKey .Values "shutdownWaitSeconds" | ternary .Values.shutdownWaitSeconds 86400 | int }}
{{- end }}

{{/* They differ from those of the nodes, so that no selector finds both. */}}
{{- define "ottla.connectLabels" -}}
{app.kubernetes.io/name: ottla-connect, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "ottla.connectSecret" -}}
{{ .Values.connect.secret | default (printf "%s-connect" .Release.Name) | quote }}
{{- end }}

{{/* What the containers `format` and `kafka` have in common. */}}
{{- define "ottla.container" -}}
image: {{ required "set image to the name under which you have pushed the image" .Values.image | quote }}
env:
  - name: POD
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: NODE_PASSWORD
    valueFrom: {secretKeyRef: {name: {{ include "ottla.secret" . }}, key: node.password}}
  - name: KAFKA_NODE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - name: KAFKA_ADVERTISED_LISTENERS
    value: CLIENTS://$(POD).{{ include "ottla.domain" . }}:9092,NODES://$(POD).{{ include "ottla.domain" . }}:9093
  - name: OTTLA_SASL_JAAS_CONFIG
    value: org.apache.kafka.common.security.scram.ScramLoginModule required username="node" password="$(NODE_PASSWORD)";
  # A pod with an older image reads the same ConfigMap, and does not start with a key that it does not know.
  - name: OTTLA_OTTLA_SHUTDOWN_WAIT_MS
    value: {{ include "ottla.shutdownWait" . | mul 1000 | quote }}
  {{- if .Values.metricsFrom }}
  - name: OTTLA_OTTLA_METRICS_TOKEN
    valueFrom: {secretKeyRef: {name: {{ include "ottla.secret" . }}, key: metrics.token}}
  {{- end }}
  - name: OTTLA_CONFIG
    value: /etc/ottla/config/server.properties
  - name: OTTLA_COMMAND_CONFIG
    value: /etc/ottla/secret/admin.properties
  {{- if (.Values.connect).replicas }}
  # For the console and `ottla doctor cluster`.
  - name: WORKER_USER
    valueFrom: {secretKeyRef: {name: {{ include "ottla.connectSecret" . }}, key: user}}
  - name: WORKER_PASSWORD
    valueFrom: {secretKeyRef: {name: {{ include "ottla.connectSecret" . }}, key: password}}
  - name: OTTLA_CONNECT_URL
    value: https://$(WORKER_USER):$(WORKER_PASSWORD)@{{ .Release.Name }}-connect.{{ .Release.Namespace }}.svc:8083
  - name: OTTLA_CONNECT_CA
    value: /etc/ottla/secret/ca.pem
  {{- end }}
{{- with (.Values.objects).variablesSecret }}
envFrom: [{secretRef: {name: {{ quote . }}}}]
{{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/ottla}
  {{- if .Values.storage.journalSize }}
  - {name: journal, mountPath: /mnt/journal}
  {{- end }}
  - {name: config, mountPath: /etc/ottla/config, readOnly: true}
  - {name: secret, mountPath: /etc/ottla/secret, readOnly: true}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
