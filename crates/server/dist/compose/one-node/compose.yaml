# One node for development, without TLS and logins.
# Clients on this machine connect to localhost:9092, and other services in this file to ottla:19092.
# The schema registry is at localhost:8081 and ottla:8081.
name: ottla

services:
  ottla:
    image: localhost/ottla:0.1.0
    ports: ["127.0.0.1:9092:9092", "127.0.0.1:8081:8081"]
    # With the second volume, the node notices if the first is missing. `docker compose down --volumes` removes both.
    volumes: ["data:/var/lib/ottla", "marks:/var/lib/ottla-marks"]
    environment:
      KAFKA_LISTENERS: HOST://0.0.0.0:9092,SERVICES://0.0.0.0:19092
      KAFKA_ADVERTISED_LISTENERS: HOST://localhost:9092,SERVICES://ottla:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: HOST:PLAINTEXT,SERVICES:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: SERVICES
      OTTLA_OTTLA_SCHEMAS_LISTENER: 0.0.0.0:8081
      # A folder stands in for the bucket of tiered and diskless topics. docs/operating/object-storage.md has real ones.
      # OTTLA_OTTLA_OBJECTS_URL: file:///var/lib/ottla/bucket
      # A link with TLS or SASL needs its client file here, from a volume such as "./links:/etc/ottla/links:ro".
      # OTTLA_OTTLA_LINKS_DIR: /etc/ottla/links
      # For the health check, and for `docker compose exec`.
      OTTLA_BOOTSTRAP: localhost:19092
    healthcheck:
      test: [CMD, ottla, cluster, health]
      interval: 5s
      start_period: 1m
    read_only: true
    cap_drop: [ALL]
    restart: unless-stopped
    # The node syncs its logs before it ends.
    stop_grace_period: 2m

  # `OTTLA_CONNECT_PASSWORD=... docker compose --profile connect up` adds a worker of Connect, with its REST API at localhost:8083.
  connect:
    profiles: [connect]
    image: localhost/ottla:0.1.0
    entrypoint: [/usr/bin/ottla-connect]
    # Connectors can use the volume. To give them a variable CONNECT_X, add it below, and add --allow-env=CONNECT_X@HOST here.
    # The brokers have no login, so the worker runs only the connectors that it has signed.
    command: [run, "--listen=0.0.0.0:8083", --signed-only, --allow-path=/var/lib/ottla, "--allow-env=CONNECT_*"]
    ports: ["127.0.0.1:8083:8083"]
    volumes: ["connect:/var/lib/ottla"]
    environment:
      OTTLA_BOOTSTRAP: ottla:19092
      # The password of the API's user admin. The worker does not start without one.
      OTTLA_CONNECT_PASSWORD: ${OTTLA_CONNECT_PASSWORD:-}
      # The worker keeps the key of the stored secrets here, and no connector can read it.
      XDG_CONFIG_HOME: /var/lib/ottla/.config
    depends_on:
      ottla: {condition: service_healthy}
    read_only: true
    cap_drop: [ALL]
    restart: unless-stopped

volumes:
  connect:
  data:
  marks:
