# Required: the name and tag under which you have pushed the image.
image: ""
imagePullSecrets: []

# Required: from `ottla format --random-id`. It can never change.
clusterId: ""

# The Secret with ca.pem, node.pem, node.password, admin.password, admin.properties and metrics.token.
# Default: the name of the release.
# The client file NAME.properties of a link belongs there, too.
# docs/install.md shows how to make it.
secret: ""

# More settings, such as `num.partitions: 6`. They go into a ConfigMap, so put no secrets here.
settings: {}

# A schema registry on port 8081, with the TLS, the users and the ACLs of the cluster.
schemas: false

# A bucket for tiered and diskless topics. docs/operating/object-storage.md has the variables.
objects:
  # Such as s3://BUCKET/PREFIX.
  url: ""
  # A Secret with the variables of the bucket, such as AWS_ACCESS_KEY_ID. Files that they name belong into the Secret above,
  # which is at /etc/ottla/secret. The image has no CA certificates, so an https endpoint needs SSL_CERT_FILE.
  variablesSecret: ""
  # Instead of keys: a service account that has a role with access to the bucket.
  serviceAccount: ""

# Workers of Connect on port 8083, with TLS and a password. docs/operating/connect.md shows how to make their Secret.
connect:
  replicas: 0
  # The Secret with ca.pem, worker.pem, connect.properties, key, user, password and users. Default: RELEASE-connect.
  secret: ""
  # A Secret with variables. Connectors can use those that start with CONNECT_ as passwords and logins.
  variablesSecret: ""
  # Required: the hosts that connectors may reach, such as [db.shop.svc, "*.amazonaws.com"], or [none].
  allowHosts: []
  # Who may reach the REST API, beside the nodes and metricsFrom: a list of NetworkPolicy peers.
  apiFrom: []
  # NetworkPolicy egress rules for those hosts. With any rule, the workers reach only these, the nodes and DNS.
  egress: []
  resources:
    requests: {cpu: 200m, memory: 512Mi}
    limits: {memory: 512Mi}

storage:
  size: 20Gi
  className: ""
  # A second volume for the journal, such as 2Gi. docs/operating/sizing.md says when it pays. Kubernetes adds no volume to an installed release.
  journalSize: ""

resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}

# A node that is told to stop goes on serving while another one is down or catching up, for at most this time.
shutdownWaitSeconds: 86400

# During an update, a node must be ready for this time before the next one stops. Kubernetes before 1.34 ignores it.
minReadySeconds: 60

# Each node needs a different value of this label. "" lets nodes share a machine.
topologyKey: kubernetes.io/hostname

# Who may reach /metrics: a list of NetworkPolicy peers. The series of topics and groups also need metrics.token.
metricsFrom: []

# A PodMonitor for the Prometheus Operator. Give it the labels by which your Prometheus selects PodMonitors.
podMonitor:
  enabled: false
  labels: {}
