{{- /* `helm upgrade --reuse-values` can lack connect, or its defaults. */}}
{{- if (.Values.connect).replicas }}
{{- if not .Values.connect.allowHosts }}{{ fail "set connect.allowHosts to the hosts that connectors may reach, or to {none}" }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-connect
  labels: {{ include "ottla.connectLabels" . }}
data:
  tls.properties: |
    ssl.keystore.location=/etc/ottla/secret/worker.pem
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-connect
  labels: {{ include "ottla.connectLabels" . }}
spec:
  replicas: {{ .Values.connect.replicas }}
  selector:
    matchLabels: {{ include "ottla.connectLabels" . }}
  template:
    metadata:
      labels: {{ include "ottla.connectLabels" . }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: connect
          image: {{ quote .Values.image }}
          command: [/usr/bin/ottla-connect]
          args:
            - run
            - --bootstrap={{ .Release.Name }}.{{ .Release.Namespace }}.svc:9092
            - --command-config=/etc/ottla/secret/connect.properties
            - --listen=0.0.0.0:8083
            - --tls-config=/etc/ottla/config/tls.properties
            - --password-file=/etc/ottla/secret/users
            - --key-file=/etc/ottla/secret/key
            - --allow-env=CONNECT_*
            {{- range .Values.connect.allowHosts }}
            - {{ printf "--allow-host=%s" . | quote }}
            {{- end }}
            {{- if .Values.schemas }}
            - --allow-host={{ .Release.Name }}.{{ .Release.Namespace }}.svc
            {{- end }}
          {{- with .Values.connect.variablesSecret }}
          envFrom: [{secretRef: {name: {{ quote . }}}}]
          {{- end }}
          ports:
            - {name: api, containerPort: 8083}
          volumeMounts:
            - {name: config, mountPath: /etc/ottla/config, readOnly: true}
            - {name: secret, mountPath: /etc/ottla/secret, readOnly: true}
          resources: {{ toJson (.Values.connect.resources | default dict) }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # /health fails without the brokers, and a restart would not help then.
          livenessProbe:
            tcpSocket: {port: 8083}
          readinessProbe:
            httpGet: {path: /health, port: 8083, scheme: HTTPS}
            timeoutSeconds: 6
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name }}-connect}
        - name: secret
          secret: {secretName: {{ include "ottla.connectSecret" . }}, defaultMode: 288}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-connect
  labels: {{ include "ottla.connectLabels" . }}
spec:
  selector: {{ include "ottla.connectLabels" . }}
  ports:
    - {name: api, port: 8083}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-connect
  labels: {{ include "ottla.connectLabels" . }}
spec:
  podSelector:
    matchLabels: {{ include "ottla.connectLabels" . }}
  policyTypes: [Ingress{{ if .Values.connect.egress }}, Egress{{ end }}]
  ingress:
    - ports: [{port: 8083}]
      from:
        # For the console and `ottla doctor cluster`.
        - podSelector:
            matchLabels: {{ include "ottla.labels" . }}
        {{- range concat (.Values.connect.apiFrom | default list) (.Values.metricsFrom | default list) }}
        - {{ toJson . }}
        {{- end }}
  {{- with .Values.connect.egress }}
  egress:
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}]
    - ports: [{port: 9092}, {port: 8081}]
      to:
        - podSelector:
            matchLabels: {{ include "ottla.labels" $ }}
    {{- range . }}
    - {{ toJson . }}
    {{- end }}
  {{- end }}
{{- if (.Values.podMonitor).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-connect
  labels: {{ merge (include "ottla.connectLabels" . | fromYaml) (.Values.podMonitor.labels | default dict) | toJson }}
spec:
  selector:
    matchLabels: {{ include "ottla.connectLabels" . }}
  podMetricsEndpoints:
    - port: api
      scheme: https
      tlsConfig:
        serverName: {{ .Release.Name }}-connect.{{ .Release.Namespace }}.svc
        ca: {secret: {name: {{ include "ottla.connectSecret" . }}, key: ca.pem}}
      basicAuth:
        username: {name: {{ include "ottla.connectSecret" . }}, key: user}
        password: {name: {{ include "ottla.connectSecret" . }}, key: password}
{{- end }}
{{- end }}
