//! Metrics of topics, partitions and replicas.

use std::collections::BTreeMap;

use broker::monitor::{LogSample, ReplicaSample, Sample};
use console::overview::is_under_replicated;
use metadata::TopicImage;

use text::prometheus::{Labels, Text};

/// A copy of what the metrics need. Each metric goes through all partitions, and their states lie far apart in memory.
pub(super) struct Partition {
    /// The place of its topic in the image.
    topic: usize,
    index: i32,
    leader: i32,
    replicas: usize,
    in_sync: usize,
    min_isr: usize,
    is_under_replicated: bool,
    is_leader_preferred: bool,
    is_hosted: bool,
    is_led: bool,
    log: Option<LogSample>,
}

/// The partitions that have a replica on this node, or no leader.
pub(super) fn of_node(sample: &Sample) -> Vec<Partition> {
    let me = sample.image.node_id();
    let mut all = Vec::with_capacity(sample.replicas.len());
    for (place, topic) in sample.image.topics().enumerate() {
        let first = sample.replicas.partition_point(|it| it.0 < topic.id_of(0));
        let mut replicas = sample.replicas[first..].iter().peekable();
        for (index, state) in topic.partitions.iter() {
            let id = topic.id_of(*index);
            // The shards can be ahead of the image, or behind it.
            while replicas.next_if(|it| it.0 < id).is_some() {}
            let is_hosted = state.replicas.contains(&me);
            if !is_hosted && state.has_leader() {
                continue;
            }
            all.push(Partition {
                topic: place,
                index: *index,
                leader: state.leader.0,
                replicas: state.replicas.len(),
                in_sync: state.isr.len(),
                min_isr: (topic.config.min_insync_replicas as usize)
                    .min(state.replication_factor()),
                is_under_replicated: is_under_replicated(state),
                is_leader_preferred: state.replicas.first() == Some(&state.leader),
                is_hosted,
                is_led: state.leader == me,
                log: match replicas.next_if(|it| it.0 == id) {
                    Some((_, ReplicaSample::Open(log))) => Some(*log),
                    _ => None,
                },
            });
        }
    }
    all
}

pub(super) fn write_totals(text: &mut Text, sample: &Sample, all: &[Partition]) {
    let hosted = || all.iter().filter(|it| it.is_hosted);
    let led = || all.iter().filter(|it| it.is_led);
    let offline = sample
        .replicas
        .iter()
        .filter(|it| it.1 == ReplicaSample::Offline);
    let damaged = hosted().filter(|it| it.log.is_some_and(|log| log.is_damaged));
    text.gauge(
        "kafka_server_replicamanager_partitioncount",
        "Replicas on this broker.",
    )
    .set(hosted().count());
    text.gauge(
        "kafka_server_replicamanager_leadercount",
        "Partitions that this broker leads.",
    )
    .set(led().count());
    text.gauge(
        "kafka_server_replicamanager_underreplicatedpartitions",
        "Led partitions with replicas that are not in sync.",
    )
    .set(led().filter(|it| it.is_under_replicated).count());
    text.gauge(
        "kafka_server_replicamanager_underminisrpartitioncount",
        "Led partitions that refuse writes with acks=all.",
    )
    .set(led().filter(|it| it.in_sync < it.min_isr).count());
    text.gauge(
        "kafka_server_replicamanager_offlinereplicacount",
        "Replicas whose log cannot be used.",
    )
    .set(offline.count());
    text.gauge("ottla_damaged_replicas", "Replicas with damaged batches.")
        .set(damaged.count());
}

pub(super) fn write_each(text: &mut Text, sample: &Sample, all: &[Partition]) {
    let is_controller = sample
        .quorum
        .as_ref()
        .is_some_and(|it| it.is_active_controller);
    let topics: Vec<_> = sample
        .image
        .topics()
        .map(|it| (Labels::of("topic", &it.name), &**it))
        .collect();
    if is_controller {
        text.gauge("kafka_topic_partitions", "Partitions of the topic.")
            .of(&topics, |it| it.partitions.len());
    }
    let is_reported = |it: &Partition| it.is_led || (is_controller && it.leader < 0);
    let own = all.iter().filter(|it| it.is_hosted || is_reported(it));
    let labelled = |it: &Partition| topics[it.topic].0.and_partition(it.index);
    let mut rows = Vec::with_capacity(all.len());
    rows.extend(own.map(|it| (labelled(it), it)));
    text.gauge("kafka_log_log_size", "Bytes of the replica.")
        .of_known(&rows, |it| Some(it.log?.size_bytes));
    rows.retain(|(_, it)| is_reported(it));
    write_states(text, &rows);
    if sample.bucket.is_some() {
        write_tiers(text, &topics, all);
    }
    write_traffic(text, sample, topics);
}

/// As in Kafka, each node reports the sums over the partitions that it leads.
fn write_tiers(text: &mut Text, topics: &[(Labels, &TopicImage)], all: &[Partition]) {
    let mut sums: BTreeMap<usize, (u64, u64)> = BTreeMap::new();
    let led = all.iter().filter(|it| it.is_led);
    for (topic, tier) in led.filter_map(|it| Some((it.topic, it.log?.tier?))) {
        let (remote, lag) = sums.entry(topic).or_default();
        (*remote, *lag) = (*remote + tier.remote_bytes, *lag + tier.lag_bytes);
    }
    let rows = Vec::from_iter((sums.into_iter()).map(|(at, sum)| (topics[at].0.clone(), sum)));
    text.gauge(
        "kafka_server_brokertopicmetrics_remotelogsizebytes",
        "Bytes of led partitions in the bucket.",
    )
    .of(&rows, |(remote, _)| *remote);
    text.gauge(
        "kafka_server_brokertopicmetrics_remotecopylagbytes",
        "Bytes of led partitions that wait for their upload.",
    )
    .of(&rows, |(_, lag)| *lag);
}

fn write_states(text: &mut Text, rows: &[(Labels, &Partition)]) {
    text.gauge(
        "kafka_topic_partition_current_offset",
        "The high watermark.",
    )
    .of_known(rows, |it| Some(it.log?.latest?.0));
    text.gauge(
        "ottla_partition_last_stable_offset",
        "The first offset of the oldest open transaction, or else the high watermark.",
    )
    .of_known(rows, |it| Some(it.log?.stable?.0));
    text.gauge(
        "kafka_topic_partition_oldest_offset",
        "The start of the log.",
    )
    .of_known(rows, |it| Some(it.log.filter(|_| it.is_led)?.log_start.0));
    text.gauge("kafka_topic_partition_leader", "The leader, or -1.")
        .of(rows, |it| it.leader);
    text.gauge(
        "kafka_topic_partition_leader_is_preferred",
        "1 if the first replica leads.",
    )
    .of(rows, |it| u8::from(it.is_leader_preferred));
    for name in [
        "kafka_topic_partition_replicas",
        "kafka_cluster_partition_replicascount",
    ] {
        text.gauge(name, "Replicas of the partition.")
            .of(rows, |it| it.replicas);
    }
    text.gauge("kafka_topic_partition_in_sync_replica", "Replicas in sync.")
        .of(rows, |it| it.in_sync);
    text.gauge(
        "kafka_topic_partition_under_replicated_partition",
        "1 if a replica is not in sync.",
    )
    .of(rows, |it| u8::from(it.is_under_replicated));
    text.gauge(
        "kafka_cluster_partition_atminisr",
        "1 if exactly min.insync.replicas are in sync.",
    )
    .of(rows, |it| u8::from(it.in_sync == it.min_isr));
    text.gauge(
        "kafka_cluster_partition_underminisr",
        "1 if fewer than min.insync.replicas are in sync.",
    )
    .of(rows, |it| u8::from(it.in_sync < it.min_isr));
}

fn write_traffic(text: &mut Text, sample: &Sample, topics: Vec<(Labels, &TopicImage)>) {
    let me = sample.image.node_id();
    let rows = topics.into_iter().filter_map(|(labels, topic)| {
        // A rate misses the first requests unless the counter was at 0 before.
        let zero = || {
            topic
                .partitions
                .values()
                .any(|it| it.leader == me)
                .then(Default::default)
        };
        Some((
            labels,
            sample.counts.topics.get(&topic.id).copied().or_else(zero)?,
        ))
    });
    let rows: Vec<_> = rows.collect();
    text.counter(
        "kafka_server_brokertopicmetrics_bytesin_total",
        "Bytes of acknowledged batches.",
    )
    .of(&rows, |it| it.bytes_in);
    text.counter(
        "kafka_server_brokertopicmetrics_messagesin_total",
        "Records of acknowledged batches.",
    )
    .of(&rows, |it| it.records_in);
    text.counter(
        "kafka_server_brokertopicmetrics_bytesout_total",
        "Bytes of batches sent to consumers.",
    )
    .of(&rows, |it| it.bytes_out);
    text.counter(
        "kafka_server_brokertopicmetrics_totalproducerequests_total",
        "Partitions in responses to producers.",
    )
    .of(&rows, |it| it.produces);
    text.counter(
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        "Partitions with an error in responses to producers.",
    )
    .of(&rows, |it| it.failed_produces);
    text.counter(
        "kafka_server_brokertopicmetrics_totalfetchrequests_total",
        "Partitions in responses to consumers.",
    )
    .of(&rows, |it| it.fetches);
    text.counter(
        "kafka_server_brokertopicmetrics_failedfetchrequests_total",
        "Partitions with an error in responses to consumers.",
    )
    .of(&rows, |it| it.failed_fetches);
}
