apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "ottla.labels" . }}
data:
  server.properties: |
    cluster.id={{ required "set clusterId to the output of `ottla format --random-id`" .Values.clusterId }}
    controller.quorum.voters={{ range until 3 }}{{ if . }},{{ end }}{{ . }}@{{ $.Release.Name }}-{{ . }}.{{ include "ottla.domain" $ }}:9093{{ end }}
    log.dirs=/var/lib/ottla/data
    {{- if .Values.storage.journalSize }}
    ottla.disk.journal.dir=/mnt/journal/journal
    {{- end }}
    ottla.links.dir=/etc/ottla/secret
    listeners=CLIENTS://0.0.0.0:9092,NODES://0.0.0.0:9093
    listener.security.protocol.map=CLIENTS:SASL_SSL,NODES:SASL_SSL
    inter.broker.listener.name=NODES
    ssl.keystore.location=/etc/ottla/secret/node.pem
    ssl.truststore.location=/etc/ottla/secret/ca.pem
    sasl.enabled.mechanisms=SCRAM-SHA-512
    sasl.mechanism.inter.broker.protocol=SCRAM-SHA-512
    connections.max.reauth.ms=3600000
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:admin;User:node
    ottla.http.listener=0.0.0.0:9404
    ottla.security.strict=true
    {{- if .Values.schemas }}
    ottla.schemas.listener=https://0.0.0.0:8081
    {{- end }}
    {{- with (.Values.objects).url }}
    ottla.objects.url={{ . }}
    {{- end }}
    {{- if (.Values.objects).serviceAccount }}
    ottla.objects.credentials=role
    {{- end }}
    {{- /* Without toJson, Helm prints a large number as 6.048e+08. */}}
    {{- range $key, $value := .Values.settings }}
    {{ $key }}={{ kindIs "string" $value | ternary $value (toJson $value) }}
    {{- end }}
