# For `promtool test rules`: failures that last too long for a test with real nodes, or that it does not cause.
rule_files: [../../crates/server/dist/monitoring/alerts.yaml]
evaluation_interval: 5m
tests:
  - name: nodes stay down for two days
    interval: 5m
    input_series:
      - {series: 'up{job="events", instance="1"}', values: 1x600}
      - {series: 'ottla_node_info{job="events", instance="1"}', values: 1x600}
      - {series: 'up{job="events", instance="2"}', values: 0x600}
      - {series: 'up{job="ottla", instance="1"}', values: 0x600}
      - {series: 'up{job="database", instance="1"}', values: 0x600}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="NodeDown", alertstate="firing"})', eval_time: 2d, exp_samples: [{value: 2}]}
      - {expr: 'count(ALERTS{alertname="ClusterDown", alertstate="firing"})', eval_time: 2d, exp_samples: [{value: 1}]}
  - name: a node elects before its first scrape, and has trouble with its disks
    interval: 5m
    input_series:
      - {series: 'process_start_time_seconds{job="ottla", instance="1"}', values: 0x10}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="ottla", instance="1"}', values: 1x10}
      - {series: ottla_log_dir_full, values: 1x10}
      - {series: ottla_log_dir_unusable, values: 1x10}
      - {series: ottla_log_dir_slow, values: 1x10}
      - {series: ottla_clock_jump_seconds, values: 3600x10}
      - {series: ottla_journal_failing, values: 1x10}
      - {series: ottla_journal_slow, values: 1x10}
      - {series: ottla_journal_held_logs, values: 1x10}
      - {series: 'ottla_journal_ends_in_doubt{job="ottla", instance="1"}', values: 1x10}
      - {series: kafka_log_logmanager_offlinelogdirectorycount, values: 1x10}
      - {series: kafka_server_replicamanager_offlinereplicacount, values: 0x10}
      - {series: ottla_damaged_replicas, values: 1x10}
      - {series: ottla_log_dir_kept_records, values: 1x10}
      - {series: ottla_scrape_complete, values: 0x10}
      - {series: ottla_scrape_names_hidden, values: 1x10}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="UncleanLeaderElection", alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname=~"DiskUnusable|DiskSlow|ClockJumped", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 3}]}
      - {expr: 'count(ALERTS{alertname="DiskFull", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname=~"JournalFails|JournalIsSlow|JournalInDoubt|JournalHoldsLogs", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 4}]}
      - {expr: 'count(ALERTS{alertname="OfflineLogDirectoryCount", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="CommittedRecordsKept", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="UnusableReplicas", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname=~"MetricsAreMissing|NamesAreHidden", alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 2}]}
  - name: a client fills one node, and another node has loaded too much
    interval: 1m
    input_series:
      - {series: 'ottla_client_state_used_bytes{job="ottla", instance="1"}', values: 75x10}
      - {series: 'ottla_client_state_used_bytes{job="ottla", instance="2"}', values: 70x10}
      - {series: 'ottla_client_state_used_bytes{job="ottla", instance="3"}', values: 10x10}
      - {series: 'ottla_client_state_budget_bytes{job="ottla", instance="1"}', values: 100x10}
      - {series: 'ottla_client_state_budget_bytes{job="ottla", instance="2"}', values: 100x10}
      - {series: 'ottla_client_state_budget_bytes{job="ottla", instance="3"}', values: 100x10}
      - {series: 'ottla_client_state_holder_bytes{job="ottla", instance="1", client_id="faulty"}', values: 70x10}
      - {series: 'ottla_client_state_holder_bytes{job="ottla", instance="1", client_id="sound"}', values: 5x10}
      - {series: 'ottla_client_state_refusals_total{job="ottla", instance="1"}', values: 0+9x10}
    promql_expr_test:
      - expr: 'count by (instance, client_id) (ALERTS{alertname="ClientStateHigh", alertstate="firing"})'
        eval_time: 10m
        exp_samples: [{labels: '{instance="1", client_id="faulty"}', value: 1}, {labels: '{instance="2"}', value: 1}]
      - {expr: 'count(ALERTS{alertname="ClientStateRefused", alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}
  - name: a disk fills up, and somebody guesses passwords
    interval: 1m
    input_series:
      - {series: 'ottla_log_dir_free_bytes{dir="fills"}', values: 2000-2x120}
      - {series: 'ottla_log_dir_free_bytes{dir="stays"}', values: 2000x120}
      - {series: 'ottla_log_dir_capacity_bytes{dir="fills"}', values: 10000x120}
      - {series: 'ottla_log_dir_capacity_bytes{dir="stays"}', values: 10000x120}
      - {series: 'kafka_server_socket_server_metrics_failed_authentication_total{listener="many"}', values: 0+30x120}
      - {series: 'kafka_server_socket_server_metrics_failed_authentication_total{listener="few"}', values: 0+10x120}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="DiskFillsUp"}', eval_time: 50m, exp_samples: []}
      - {expr: 'count by (dir) (ALERTS{alertname="DiskFillsUp", alertstate="firing"})', eval_time: 2h, exp_samples: [{labels: '{dir="fills"}', value: 1}]}
      - {expr: 'count by (listener) (ALERTS{alertname="LoginsFail", alertstate="firing"})', eval_time: 1h, exp_samples: [{labels: '{listener="many"}', value: 1}]}
  - name: schema registries cannot read or write their topic
    interval: 1m
    input_series:
      - {series: 'ottla_schemas_loaded{instance="1"}', values: 0x30}
      - {series: 'ottla_schemas_loaded{instance="2"}', values: 1x30}
      - {series: 'ottla_schemas_unreadable{instance="2"}', values: 1x30}
      - {series: 'ottla_schemas_writes_total{instance="3", result="failed"}', values: 0+1x30}
      - {series: 'ottla_schemas_writes_total{instance="4", result="ok"}', values: 0+1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="SchemaRegistryNotLoaded", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="SchemaChangesFail", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 2}]}
  - name: links stop, lag, and miss records
    interval: 1m
    input_series:
      - {series: 'ottla_link_partitions{instance="1", link="a", state="stopped"}', values: 1x30}
      - {series: 'ottla_link_partitions{instance="2", link="a", state="failing"}', values: 1x30}
      - {series: 'ottla_link_partitions{instance="1", link="b", state="behind"}', values: 1x30}
      - {series: 'ottla_link_behind_seconds{instance="1", link="a"}', values: 0+60x30}
      - {series: 'ottla_link_behind_seconds{instance="1", link="b"}', values: 1x30}
      - {series: 'ottla_link_offsets_age_seconds{instance="1", link="b"}', values: 0+60x30}
      - {series: 'ottla_link_warnings{instance="1", link="c"}', values: 1x30}
      - {series: 'ottla_link_warnings{instance="1", link="d"}', values: 0x30}
      - {series: 'ottla_link_blockers{instance="1", link="c"}', values: 2x30}
      - {series: 'ottla_link_blockers{instance="1", link="d"}', values: 0x30}
      - {series: 'ottla_link_left_offsets{instance="1", link="a"}', values: 0x30}
      - {series: 'ottla_link_left_offsets{instance="1", link="b"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="LinkDoesNotCopy", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="LinkFallsBehind", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 3}]}
      - {expr: 'count(ALERTS{alertname="LinkIsNotReady", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="RecordsAfterPromotion", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}

  - name: a transaction hangs in one partition, and others are busy or idle
    interval: 1m
    input_series:
      - {series: 'ottla_partition_last_stable_offset{topic="hangs", partition="0"}', values: 5x40}
      - {series: 'kafka_topic_partition_current_offset{topic="hangs", partition="0"}', values: 6+1x40}
      - {series: 'ottla_partition_last_stable_offset{topic="busy", partition="0"}', values: 5+1x40}
      - {series: 'kafka_topic_partition_current_offset{topic="busy", partition="0"}', values: 6+1x40}
      - {series: 'ottla_partition_last_stable_offset{topic="idle", partition="0"}', values: 5x40}
      - {series: 'kafka_topic_partition_current_offset{topic="idle", partition="0"}', values: 5x40}
    promql_expr_test:
      - {expr: 'count by (topic) (ALERTS{alertname="TransactionBlocksConsumers", alertstate="firing"})', eval_time: 30m, exp_samples: [{labels: '{topic="hangs"}', value: 1}]}

  - name: a share group gives up a task
    interval: 1m
    input_series:
      - {series: 'ottla_share_given_up_timestamp_seconds{instance="1", consumergroup="a", topic="t"}', values: 60x90}
      - {series: 'ottla_share_given_up_timestamp_seconds{instance="1", consumergroup="b", topic="t"}', values: 0x90}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="QueueGivesUpTasks", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="QueueGivesUpTasks", alertstate="firing"})', eval_time: 70m, exp_samples: []}

  - name: a bucket fails, falls behind, and loses an object
    interval: 1m
    input_series:
      - {series: 'ottla_objects_failing{instance="1", operation="put"}', values: 1x30}
      - {series: 'ottla_objects_failing{instance="1", operation="get"}', values: 1x30}
      - {series: 'ottla_objects_failing{instance="2", operation="put"}', values: 0x30}
      - {series: 'ottla_objects_upload_late_seconds{instance="1"}', values: 0+60x30}
      - {series: 'ottla_objects_upload_late_seconds{instance="2"}', values: 1x30}
      - {series: 'ottla_objects_stuck_uploads{instance="3"}', values: 1x30}
      - {series: 'ottla_objects_broken{instance="1"}', values: 1x30}
      - {series: 'ottla_objects_doubts{instance="1"}', values: 1x30}
      - {series: 'ottla_objects_doubts{instance="2"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="BucketFails", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="UploadsFallBehind", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 2}]}
      - {expr: 'count(ALERTS{alertname="BucketInDoubt", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="ObjectMissingOrDamaged", alertstate="firing"})', eval_time: 25m, exp_samples: [{value: 1}]}
