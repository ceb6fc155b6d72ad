# Recording rules for Strimzi's boards outside Kubernetes. They make three series of the kubelet from the metrics of the nodes.
# Do not load them where the kubelet reports these nodes: the boards would add both up.
groups:
  - name: ottla-kubelet
    rules:
      # Unlike the kubelet's series, this one leaves out the page cache.
      - record: container_memory_usage_bytes
        expr: >-
          label_replace(process_resident_memory_bytes and on (job, instance) ottla_node_info,
            "pod", "$1", "kubernetes_pod_name", "(.+)")
      - record: container_cpu_usage_seconds_total
        expr: >-
          label_replace(process_cpu_seconds_total and on (job, instance) ottla_node_info,
            "pod", "$1", "kubernetes_pod_name", "(.+)")
      # Log directories can share a disk, so a sum could be too high.
      - record: kubelet_volume_stats_available_bytes
        expr: >-
          label_replace(min without (dir) (ottla_log_dir_free_bytes),
            "persistentvolumeclaim", "data-$1", "kubernetes_pod_name", "(.+)")
