apiVersion: v2
name: ottla
description: Three nodes of Ottla, a Kafka-compatible event log, with TLS, logins and ACLs
version: 0.1.0
appVersion: 0.1.0
# A node gets its id from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
