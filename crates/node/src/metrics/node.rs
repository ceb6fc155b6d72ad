//! Metrics of listeners, requests and log directories.

use broker::BrokerConfig;
use broker::monitor::{DirSample, Latencies, ListenerCounts, Sample};
use metadata::findings::Trouble;

use text::prometheus::{Labels, Text};

pub(super) fn write(text: &mut Text, config: &BrokerConfig, sample: &Sample) {
    let identity = Labels::of("cluster_id", &sample.image.cluster_id().to_string())
        .and("node_id", &config.node_id.to_string())
        .and("version", env!("CARGO_PKG_VERSION"));
    text.gauge("ottla_node_info", "Always 1.").add(&identity, 1);
    text.gauge(
        "ottla_scrape_complete",
        "0 if series are missing: a part of the node did not respond, or the lag of a group is unknown.",
    )
    .set(u8::from(sample.is_complete));
    write_listeners(text, config, &sample.counts.listeners);
    let mut refused = text.counter(
        "ottla_rejected_requests_total",
        "Refused requests and closed connections.",
    );
    for (reason, count) in &sample.rejections {
        refused.add(&Labels::of("reason", reason), count);
    }
    let mut throttled = text.counter(
        "ottla_throttled_seconds_total",
        "Time for which quotas have made connections wait.",
    );
    for (quota, time) in &sample.throttled {
        throttled.add(&Labels::of("quota", quota), time.as_secs_f64());
    }
    text.gauge(
        "ottla_clock_jump_seconds",
        "How far the wall clock has jumped ahead within the last hour.",
    )
    .set(sample.clock_lead_ms / 1_000);
    let Latencies { counts, sum } = &sample.counts.produce_latencies;
    text.histogram(
        "ottla_produce_seconds",
        "Time from a decoded produce request to its response.",
        &Latencies::BOUNDS_SECONDS,
        counts,
        sum.as_secs_f64(),
    );
    text.counter(
        "ottla_produce_backpressure_seconds_total",
        "Time for which produce requests have waited because the disk was behind.",
    )
    .set(sample.counts.backpressure.as_secs_f64());
    text.counter(
        "kafka_server_brokertopicmetrics_replicationbytesout_total",
        "Bytes of batches sent to other brokers.",
    )
    .set(sample.counts.replication_bytes_out);
    write_dirs(text, &sample.dirs);
}

fn write_listeners(text: &mut Text, config: &BrokerConfig, counts: &[ListenerCounts]) {
    let rows = config.listeners.iter().zip(counts);
    let rows: Vec<_> = rows
        .map(|row| (Labels::of("listener", &row.0.name), row))
        .collect();
    text.gauge(
        "ottla_listener_open_without_authentication",
        "1 if other machines can connect without authentication.",
    )
    .of(&rows, |(it, _)| u8::from(config.is_open(it)));
    text.gauge(
        "ottla_tls_cert_expiry_timestamp_seconds",
        "When the first certificate of the listener's chain expires.",
    )
    .of_known(&rows, |(it, _)| {
        let tls = config.security.listener(&it.name).tls.as_ref()?;
        tls.valid_until_seconds()
    });
    text.gauge(
        "kafka_server_socket_server_metrics_connection_count",
        "Open connections.",
    )
    .of(&rows, |(_, it)| it.opened - it.closed);
    text.counter(
        "kafka_server_socket_server_metrics_connection_creation_total",
        "Accepted connections.",
    )
    .of(&rows, |(_, it)| it.opened);
    text.counter(
        "kafka_server_socket_server_metrics_successful_authentication_total",
        "Authentications by SASL or by certificate, including reauthentications.",
    )
    .of(&rows, |(_, it)| it.logins);
    text.counter(
        "kafka_server_socket_server_metrics_failed_authentication_total",
        "Failed authentications and TLS handshakes.",
    )
    .of(&rows, |(_, it)| it.failed_logins);
}

fn write_dirs(text: &mut Text, dirs: &[DirSample]) {
    let rows: Vec<_> = dirs
        .iter()
        .map(|it| (Labels::of("dir", &it.path.to_string_lossy()), it))
        .collect();
    text.gauge(
        "kafka_log_logmanager_offlinelogdirectorycount",
        "Log directories that have failed.",
    )
    .set(dirs.iter().filter(|it| !it.is_online).count());
    text.gauge("ottla_log_dir_free_bytes", "Free space of the disk.")
        .of_known(&rows, |it| it.free_bytes);
    text.gauge("ottla_log_dir_capacity_bytes", "Size of the disk.")
        .of_known(&rows, |it| it.total_bytes);
    text.gauge(
        "ottla_log_dir_full",
        "1 if records are refused for lack of space or inodes.",
    )
    .of(&rows, |it| u8::from(it.is_full));
    text.gauge(
        "ottla_log_dir_kept_records",
        "1 if a replica has kept committed records that its leader lacks.",
    )
    .of(&rows, |it| u8::from(it.has_kept_records));
    text.gauge(
        "ottla_log_dir_preallocated_bytes",
        "An upper bound of the space that logs have allocated beyond their records.",
    )
    .of(&rows, |it| it.preallocated_bytes);
    text.gauge(
        "ottla_log_dir_slow",
        "1 if the last five probes of the disk took over 200 ms each.",
    )
    .of(&rows, |it| u8::from(it.trouble == Some(Trouble::Slow)));
    text.gauge(
        "ottla_log_dir_unusable",
        "1 if the disk has failed, is read-only, or hangs.",
    )
    .of(&rows, |it| {
        u8::from(it.trouble.is_some_and(Trouble::is_outage))
    });
    text.counter(
        "ottla_journal_written_bytes_total",
        "Bytes that the journal of a log directory has written.",
    )
    .of(&rows, |it| it.journal.journal_bytes);
    text.gauge(
        "ottla_journal_entry_limit_bytes",
        "The largest fsync that goes to the journal. It falls while the disk is busy.",
    )
    .of(&rows, |it| it.journal.entry_bytes_max);
    text.gauge(
        "ottla_journal_ends_in_doubt",
        "1 if the journal was damaged, missing or outdated when the node started.",
    )
    .of(&rows, |it| u8::from(it.journal.has_uncertain_ends));
    text.gauge(
        "ottla_journal_failing",
        "1 while the journal cannot be written, or its disk is not there.",
    )
    .of(&rows, |it| u8::from(it.journal.is_failing));
    text.gauge(
        "ottla_journal_slow",
        "1 while the logs do without the journal, because its disk is slow.",
    )
    .of(&rows, |it| u8::from(it.journal.is_slow));
    text.gauge(
        "ottla_journal_held_logs",
        "Logs that stay closed, because the journal may have lost their newest records.",
    )
    .of(&rows, |it| it.journal.held_logs);
}
