# Alerts for Prometheus. They expect one job for each cluster.
# `ottla cluster health --output json` names the alerts that belong to each of its findings.
# Put "ottla" into the name of each job. Otherwise the first two alerts stop firing when all nodes have been down for a day.
groups:
  - name: ottla
    rules:
      - alert: NodeDown
        expr: up == 0 and on (job) (last_over_time(ottla_node_info[1d]) or up{job=~".*ottla.*"})
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} does not respond."
          description: "Start it, or read its log."
      - alert: ClusterDown
        expr: max by (job) (up) == 0 and on (job) (last_over_time(ottla_node_info[1d]) or up{job=~".*ottla.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} responds."
          description: "Start the nodes, or read their logs."
      - alert: BrokerFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Brokers that are down or not ready: {{ $value }}."
          description: "Run `ottla cluster health`."
      - alert: AbnormalControllerState
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has {{ $value }} active controllers."
          description: "Start the voters. More than half of them must run."
      - alert: OfflinePartitions
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions without a leader: {{ $value }}."
          description: "Run `ottla cluster health`."
      - alert: UnderMinIsrPartitionCount
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions that refuse writes with acks=all: {{ $value }}."
          description: "Run `ottla cluster health`."
      - alert: UnderReplicatedPartitions
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Partitions with replicas that are not in sync: {{ $value }}."
          description: "Run `ottla cluster health`."
      - alert: UncleanLeaderElection
        # A node that has just started can elect before its first scrape.
        expr: >-
          increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m]) > 0
          or kafka_controller_controllerstats_uncleanleaderelections_total > 0
          and on (job, instance) time() - process_start_time_seconds < 900
        labels: {severity: warning}
        annotations:
          summary: "A replica was elected that may lack committed records."
          description: "The log of {{ $labels.instance }} names the partition."
      - alert: CommittedRecordsKept
        expr: ottla_log_dir_kept_records == 1
        labels: {severity: critical}
        annotations:
          summary: "A leader lacks committed records, and node {{ $labels.instance }} has kept them in {{ $labels.dir }}."
          description: "Follow docs/operating/snapshots.md."
      - alert: OfflineLogDirectoryCount
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "A log directory of {{ $labels.instance }} has failed."
          description: "Read the node's log, and docs/operating/disks.md."
      - alert: UnusableReplicas
        expr: kafka_server_replicamanager_offlinereplicacount + ottla_damaged_replicas > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has offline or damaged replicas."
          description: "Read the node's log, and docs/operating/disks.md."
      - alert: ClientStateHigh
        # The largest holder gives the alert its labels. A node that knows none has loaded or replicated its state.
        expr: >-
          (topk by (job, instance) (1, ottla_client_state_holder_bytes) or on (job, instance) ottla_client_state_used_bytes)
          and on (job, instance) ottla_client_state_used_bytes >= 0.6 * ottla_client_state_budget_bytes
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Groups and producers fill {{ $labels.instance }}. Largest holder: {{ $labels.principal }} {{ $labels.address }} {{ $labels.client_id }}."
          description: "Make that client reuse its ids. `ottla cluster health` names further ones."
      - alert: ClientStateRefused
        expr: increase(ottla_client_state_refusals_total[10m]) > 0 or ottla_client_state_stalled_coordinators > 0
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} has no memory for more groups and producers of some clients."
          description: "Run `ottla cluster health`, and then `ottla cluster trim`."
      - alert: DiskUnusable
        expr: ottla_log_dir_unusable == 1
        labels: {severity: critical}
        annotations:
          summary: "On {{ $labels.instance }}, the disk of {{ $labels.dir }} has failed, is read-only, or hangs."
          description: "Read the kernel's log, and docs/operating/disks.md."
      - alert: DiskSlow
        expr: ottla_log_dir_slow == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, the disk of {{ $labels.dir }} is slow."
          description: "Take load from the disk, or replace it."
      - alert: ClockJumped
        expr: ottla_clock_jump_seconds >= 60
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} has jumped ahead."
          description: "If the date of that machine is wrong, correct it within an hour. If it has only slept or was off, do nothing."
      - alert: DiskFull
        expr: ottla_log_dir_full == 1
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} refuses records for {{ $labels.dir }}."
          description: "Make room, lower the retention, or delete records."
      - alert: DiskFillsUp
        # A trend needs an hour of data.
        expr: predict_linear(ottla_log_dir_free_bytes[6h], 86400) < 0 and ottla_log_dir_free_bytes / ottla_log_dir_capacity_bytes < 0.3 and ottla_log_dir_free_bytes offset 1h
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, {{ $labels.dir }} will be full within a day."
          description: "Make room, or lower the retention."
      - alert: JournalFails
        expr: ottla_journal_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} cannot write the journal of {{ $labels.dir }}, so small batches are slow."
          description: "Check the space and the health of the journal's disk."
      - alert: JournalIsSlow
        expr: ottla_journal_slow == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, the disk of the journal of {{ $labels.dir }} is slow, so the logs do without it."
          description: "Check the health and the load of the journal's disk."
      - alert: JournalInDoubt
        expr: ottla_journal_ends_in_doubt == 1 and on (job, instance) time() - process_start_time_seconds < 3600
        labels: {severity: warning}
        annotations:
          summary: "On {{ $labels.instance }}, the journal of {{ $labels.dir }} was damaged, missing or outdated at the start."
          description: "Look for the events `journal_damaged` and `journal_in_doubt` in the node's log."
      - alert: JournalHoldsLogs
        expr: ottla_journal_held_logs > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "On {{ $labels.instance }}, logs in {{ $labels.dir }} stay closed, because they may lack their newest records."
          description: "Run `ottla explain journal_holds_logs`."
      - alert: LinkDoesNotCopy
        expr: sum by (job, link) (ottla_link_partitions{state=~"failing|stopped"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The link {{ $labels.link }} does not copy some partitions."
          description: "Run `ottla link status {{ if match \"^-\" $labels.link }}-- {{ end }}{{ $labels.link }}`."
      - alert: LinkFallsBehind
        expr: max by (job, link) (ottla_link_behind_seconds > 60 or ottla_link_offsets_age_seconds > 300) or max by (job, link) (ottla_link_warnings) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The link {{ $labels.link }} lags, or cannot follow its source."
          description: "Run `ottla link status {{ if match \"^-\" $labels.link }}-- {{ end }}{{ $labels.link }}`."
      - alert: LinkIsNotReady
        expr: max by (job, link) (ottla_link_blockers) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A switch with the link {{ $labels.link }} would not work."
          description: "Run `ottla link check {{ if match \"^-\" $labels.link }}-- {{ end }}{{ $labels.link }}`."
      - alert: RecordsAfterPromotion
        expr: ottla_link_left_offsets > 0
        labels: {severity: critical}
        annotations:
          summary: "The source of {{ $labels.link }} has taken records after a promotion."
          description: "Run `ottla link status {{ if match \"^-\" $labels.link }}-- {{ end }}{{ $labels.link }}`."
      - alert: BucketFails
        expr: max by (job, instance) (ottla_objects_failing) == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Requests of {{ $labels.instance }} to the bucket fail."
          description: "Run `ottla doctor cluster`."
      - alert: UploadsFallBehind
        expr: ottla_objects_upload_late_seconds > 300 or ottla_objects_stuck_uploads > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Records of {{ $labels.instance }} do not reach the bucket in time."
          description: "Run `ottla doctor cluster`."
      - alert: ObjectMissingOrDamaged
        expr: ottla_objects_broken > 0
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.instance }} cannot serve records, because their objects are missing or damaged."
          description: "Run `ottla objects verify`."
      - alert: BucketInDoubt
        expr: max by (job) (ottla_objects_doubts) > 0
        labels: {severity: critical}
        annotations:
          summary: "Another cluster has used the bucket of {{ $labels.job }}, so nothing is deleted there."
          description: "Run `ottla doctor cluster`."
      - alert: GroupFallsBehind
        expr: max by (job, consumergroup, topic) (ottla_consumergroup_lag_seconds) > 900
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind on {{ $labels.topic }}."
          description: "Run `ottla group describe`. Delete the group if nobody uses it."
      - alert: TransactionBlocksConsumers
        # By default, a transaction that a coordinator knows ends within 15 minutes.
        expr: ottla_partition_last_stable_offset < kafka_topic_partition_current_offset and changes(ottla_partition_last_stable_offset[5m]) == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "An open transaction keeps read_committed consumers from reading on in {{ $labels.topic }}-{{ $labels.partition }}."
          description: "Run `ottla cluster health`, and `ottla txn hanging`."
      - alert: QueueGivesUpTasks
        expr: time() - max by (job, consumergroup, topic) (ottla_share_given_up_timestamp_seconds > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "Share group {{ $labels.consumergroup }} has given up tasks of {{ $labels.topic }} within the last hour."
          description: "`ottla group share describe` shows how many, and why."
      - alert: ListenerOpenWithoutAuthentication
        expr: ottla_listener_open_without_authentication == 1
        labels: {severity: warning}
        annotations:
          summary: "Other machines can use the listener {{ $labels.listener }} of {{ $labels.instance }} without authentication."
          description: "docs/operating/security.md shows how to require one."
      - alert: CertificateExpires
        expr: ottla_tls_cert_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.listener }} on {{ $labels.instance }} has {{ $value | humanizeDuration }} left."
          description: "Replace the file of the key store. The node loads it without a restart."
      - alert: LoginsFail
        expr: increase(kafka_server_socket_server_metrics_failed_authentication_total[5m]) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Many authentications fail on {{ $labels.instance }}."
          description: "The audit log names the users and addresses."
      - alert: MetricsAreMissing
        expr: ottla_scrape_complete == 0 or ottla_consumergroups_omitted > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} leaves series out, so other alerts may not fire."
          description: "See docs/operating/monitoring.md."
      - alert: NamesAreHidden
        expr: ottla_scrape_names_hidden == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} hides its topics and groups from Prometheus, so no alert about lag can fire."
          description: "Set ottla.metrics.token on the node, and let Prometheus send it. See docs/operating/monitoring.md."
      - alert: SchemaRegistryNotLoaded
        expr: ottla_schemas_loaded == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "The schema registry of {{ $labels.instance }} cannot read its topic."
          description: "Run `ottla doctor cluster`."
      - alert: SchemaChangesFail
        expr: ottla_schemas_unreadable == 1 or increase(ottla_schemas_writes_total{result="failed"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The schema registry of {{ $labels.instance }} cannot store changes."
          description: "Run `ottla doctor cluster --schemas URL`."
