# Three nodes for development, without TLS and logins. Any one of them can fail.
# Clients on this machine connect to localhost:9092,localhost:9093,localhost:9094.
# Other services in this file connect to ottla-1:19092,ottla-2:19092,ottla-3:19092.
# The schema registry is at localhost:8081 to localhost:8083, and at port 8081 of each service.
name: ottla-cluster

x-node: &node
  image: localhost/ottla:0.1.0
  healthcheck:
    test: [CMD, ottla, cluster, health]
    interval: 5s
    start_period: 1m
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  # A node hands over its leaders and syncs its logs before it ends.
  stop_grace_period: 2m

x-settings: &settings
  # `ottla format --random-id` makes another id. It cannot change after the first start.
  CLUSTER_ID: zwH9ka4ATBueGYddBBaBIQ
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@ottla-1:19092,2@ottla-2:19092,3@ottla-3:19092
  KAFKA_LISTENERS: HOST://0.0.0.0:9092,SERVICES://0.0.0.0:19092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,SERVICES:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: SERVICES
  OTTLA_OTTLA_SCHEMAS_LISTENER: 0.0.0.0:8081
  # A link with TLS or SASL needs its client file here on each node, from a volume such as "./links:/etc/ottla/links:ro".
  # OTTLA_OTTLA_LINKS_DIR: /etc/ottla/links
  # A bucket for tiered and diskless topics. The keys come from your shell. For https, mount CAs and set SSL_CERT_FILE.
  # OTTLA_OTTLA_OBJECTS_URL: s3://BUCKET/PREFIX
  # AWS_ENDPOINT_URL: http://HOST:PORT
  # AWS_ACCESS_KEY_ID: ${AWS_ACCESS_KEY_ID:?}
  # AWS_SECRET_ACCESS_KEY: ${AWS_SECRET_ACCESS_KEY:?}
  # For the health check, and for `docker compose exec`.
  OTTLA_BOOTSTRAP: localhost:19092

services:
  ottla-1:
    <<: *node
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8081:8081"]
    volumes: ["data-1:/var/lib/ottla"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,SERVICES://ottla-1:19092

  ottla-2:
    <<: *node
    ports: ["127.0.0.1:9093:9092", "127.0.0.1:8082:8081"]
    volumes: ["data-2:/var/lib/ottla"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9093,SERVICES://ottla-2:19092

  ottla-3:
    <<: *node
    ports: ["127.0.0.1:9094:9092", "127.0.0.1:8083:8081"]
    volumes: ["data-3:/var/lib/ottla"]
    environment:
      <<: *settings
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9094,SERVICES://ottla-3:19092

  # `OTTLA_CONNECT_PASSWORD=... docker compose --profile connect up` adds a worker of Connect, with its REST API at localhost:8084.
  connect:
    profiles: [connect]
    image: localhost/ottla:0.1.0
    entrypoint: [/usr/bin/ottla-connect]
    # Connectors can use the volume. To give them a variable CONNECT_X, add it below, and add --allow-env=CONNECT_X@HOST here.
    # The brokers have no login, so the worker runs only the connectors that it has signed.
    command: [run, "--listen=0.0.0.0:8083", --signed-only, --allow-path=/var/lib/ottla, "--allow-env=CONNECT_*"]
    ports: ["127.0.0.1:8084:8083"]
    volumes: ["connect:/var/lib/ottla"]
    environment:
      OTTLA_BOOTSTRAP: ottla-1:19092,ottla-2:19092,ottla-3:19092
      # The password of the API's user admin. The worker does not start without one.
      OTTLA_CONNECT_PASSWORD: ${OTTLA_CONNECT_PASSWORD:-}
      # The worker keeps the key of the stored secrets here, and no connector can read it.
      XDG_CONFIG_HOME: /var/lib/ottla/.config
    depends_on:
      ottla-1: {condition: service_healthy}
      ottla-2: {condition: service_healthy}
      ottla-3: {condition: service_healthy}
    read_only: true
    cap_drop: [ALL]
    restart: unless-stopped

volumes:
  connect:
  data-1:
  data-2:
  data-3:
