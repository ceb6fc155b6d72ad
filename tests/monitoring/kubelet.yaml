# For `promtool test rules`: what the test with real nodes does not have.
rule_files: [../../crates/server/dist/monitoring/kubelet.yaml]
tests:
  - name: other programs are left out, and the fullest disk counts
    interval: 1m
    input_series:
      - {series: 'ottla_node_info{job="ottla", instance="1"}', values: 1x2}
      - {series: 'process_resident_memory_bytes{job="ottla", instance="1"}', values: 10x2}
      - {series: 'process_resident_memory_bytes{job="database", instance="1"}', values: 20x2}
      - {series: 'process_cpu_seconds_total{job="ottla", instance="1"}', values: 3x2}
      - {series: 'process_cpu_seconds_total{job="database", instance="1"}', values: 4x2}
      - {series: 'ottla_log_dir_free_bytes{job="ottla", instance="1", dir="a"}', values: 500x2}
      - {series: 'ottla_log_dir_free_bytes{job="ottla", instance="1", dir="b"}', values: 700x2}
    promql_expr_test:
      - {expr: sum(container_memory_usage_bytes), eval_time: 1m, exp_samples: [{value: 10}]}
      - {expr: sum(container_cpu_usage_seconds_total), eval_time: 1m, exp_samples: [{value: 3}]}
      - {expr: sum(kubelet_volume_stats_available_bytes), eval_time: 1m, exp_samples: [{value: 500}]}
