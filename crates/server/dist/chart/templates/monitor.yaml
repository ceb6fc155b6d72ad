{{- /* `helm upgrade --reuse-values` can lack podMonitor. */}}
{{- if (.Values.podMonitor).enabled }}
{{- if not .Values.metricsFrom }}{{ fail "set metricsFrom too: otherwise the NetworkPolicy keeps Prometheus out" }}{{ end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ merge (include "ottla.labels" . | fromYaml) (.Values.podMonitor.labels | default dict) | toJson }}
spec:
  selector:
    matchLabels: {{ include "ottla.labels" . }}
  podMetricsEndpoints:
    - port: http
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}.{{ .Release.Namespace }}.svc
        ca: {secret: {name: {{ include "ottla.secret" . }}, key: ca.pem}}
      authorization:
        credentials: {name: {{ include "ottla.secret" . }}, key: metrics.token}
      # Strimzi's boards select by these labels, and by `namespace` and `container`, which the Prometheus Operator adds.
      relabelings:
        - {targetLabel: kubernetes_pod_name, sourceLabels: [__meta_kubernetes_pod_name]}
        - {targetLabel: strimzi_io_cluster, replacement: {{ quote .Release.Name }}}
        - {targetLabel: strimzi_io_name, replacement: {{ printf "%s-kafka" .Release.Name | quote }}}
{{- end }}
