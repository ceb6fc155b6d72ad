//! `/metrics`
//!
//! Names that start with `kafka_` are those that Strimzi's rules for the JMX exporter and `kafka_exporter` produce.
//! `kafka_exporter` runs once for a cluster, and boards add its series up. So only one node reports each of
//! them: the leader of the partition, the coordinator of the group, or the active controller.

mod bucket;
mod client_state;
mod clients;
mod groups;
mod http_port;
mod links;
mod node;
mod otlp;
mod partitions;
mod process;
mod queues;
mod quorum;
mod schemas;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use broker::monitor::{QuorumCounts, Sample};
use broker::{BrokerConfig, Roles};
use bytes::Bytes;
use env::Mutex;
use protocol::Str;
use text::prometheus::Text;
use tokio::runtime::{Handle, RuntimeMetrics};

use crate::schemas::Schemas;

pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Some of Kafka's metrics are averages. They cover at least this time, whoever else scrapes.
const WINDOW: Duration = Duration::from_secs(30);
/// About the text of a leader with one committed offset. A text that grows is copied.
const REPLICA_BYTES: usize = 1200;

pub(super) struct Metrics {
    started: SystemTime,
    runtime: RuntimeMetrics,
    http: Arc<http::Counters>,
    schemas: Option<Arc<Schemas>>,
    /// The start of the window, and that of the next one.
    windows: Mutex<[Totals; 2]>,
    /// The last text. The next one uses its memory again, because the kernel must clear new memory first.
    last: Mutex<Bytes>,
}

/// The metrics of one moment.
pub(super) struct Scrape {
    pub with_names: Bytes,
    /// Has no series that names a topic, a group or a user.
    pub without_names: Bytes,
    /// The groups that are named.
    pub groups: Vec<Str>,
}

#[derive(Clone, Copy)]
struct Totals {
    at: Instant,
    /// The mean of the threads that run tasks.
    busy: Duration,
    quorum: QuorumCounts,
}

impl Metrics {
    pub fn new(http: Arc<http::Counters>, schemas: Option<Arc<Schemas>>) -> Metrics {
        let zero = Totals {
            at: Instant::now(),
            busy: Duration::ZERO,
            quorum: QuorumCounts::default(),
        };
        Metrics {
            started: SystemTime::now(),
            runtime: Handle::current().metrics(),
            http,
            schemas,
            windows: Mutex::new([zero; 2]),
            last: Mutex::default(),
        }
    }

    pub fn write(&self, config: &BrokerConfig, sample: &Sample) -> Scrape {
        let (before, now) = self.window(sample);
        let span = now.at - before.at;
        let mut last = self.last.lock();
        let expected = sample.replicas.len() * REPLICA_BYTES;
        let mut text = reuse(std::mem::take(&mut last), expected);
        process::write(
            &mut text,
            self.started,
            now.busy.saturating_sub(before.busy).div_duration_f64(span),
        );
        http_port::write(&mut text, &self.http.read());
        if let Some(registry) = &self.schemas {
            schemas::write(&mut text, registry);
        }
        node::write(&mut text, config, sample);
        if let Some(status) = &sample.bucket {
            bucket::write(&mut text, status);
        }
        client_state::write(&mut text, &sample.client_state);
        links::write(&mut text, sample);
        if let Some(quorum) = &sample.quorum {
            quorum::write_replica(&mut text, quorum, &before.quorum, span);
            quorum::write_controller(&mut text, quorum, &sample.image);
        }
        let partitions = partitions::of_node(sample);
        // Boards count the brokers by these series.
        if config.cluster.roles != Roles::Controller {
            partitions::write_totals(&mut text, sample, &partitions);
        }
        let mut without_names = Text(text.0.clone());
        write_are_names_hidden(&mut without_names, true);
        write_are_names_hidden(&mut text, false);
        partitions::write_each(&mut text, sample, &partitions);
        groups::write(&mut text, &sample.groups, sample.groups_omitted);
        queues::write(&mut text, &sample.given_up);
        client_state::write_holders(&mut text, &sample.client_state);
        clients::write(&mut text, &sample.pushes);
        *last = text.0.into();
        let groups = sample.groups.iter().map(|it| &it.group_id);
        let of_queues = sample.given_up.iter().map(|it| &it.group_id);
        Scrape {
            with_names: last.clone(),
            without_names: without_names.0.into(),
            groups: groups.chain(of_queues).cloned().collect(),
        }
    }

    fn window(&self, sample: &Sample) -> (Totals, Totals) {
        let mut windows = self.windows.lock();
        let workers = self.runtime.num_workers();
        let busy = (0..workers).map(|it| self.runtime.worker_total_busy_duration(it));
        let now = Totals {
            at: Instant::now(),
            busy: busy.sum::<Duration>() / workers as u32,
            quorum: sample
                .quorum
                .as_ref()
                .map_or(windows[1].quorum, |it| it.counts),
        };
        if now.at - windows[1].at >= WINDOW {
            *windows = [windows[1], now];
        }
        (windows[0], now)
    }
}

fn write_are_names_hidden(text: &mut Text, are_hidden: bool) {
    let help = "Whether the series of topics, groups and users are left out, because the request lacks ottla.metrics.token.";
    (text.gauge("ottla_scrape_names_hidden", help)).set(u8::from(are_hidden));
}

/// An empty text in the memory of `old`, unless that is still being sent.
fn reuse(old: Bytes, expected_bytes: usize) -> Text {
    let mut memory = old.try_into_mut().map(Vec::from).unwrap_or_default();
    memory.shrink_to(expected_bytes.max(2 * memory.len()));
    memory.clear();
    memory.reserve(expected_bytes);
    Text(String::from_utf8(memory).expect("it is empty"))
}
