//! Decides for each setting of the client: an instance follows it, or refuses to start.

use std::time::Duration;

use client::{
    Acks, Client, Config, ConsumerOptions, GroupOptions, Isolation, Reset, TransactionOptions,
};
use env::Env;
use topology::{Partitioner, Plan};

use crate::error::{Result, StreamsError};
use crate::streams::Options;

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The client that an instance works with.
pub(crate) fn configure<E: Env>(
    client: &Client<E>,
    plan: &Plan,
    options: &mut Options,
) -> Result<Client<E>> {
    let mut config = client.config().clone();
    let own_timeout =
        Some(config.transaction.timeout).filter(|it| *it != TransactionOptions::new("").timeout);
    let timeout = options
        .transaction_timeout
        .or(own_timeout)
        .unwrap_or(TRANSACTION_TIMEOUT);
    let flaw = if options.buffer_bytes < 1024 {
        Some("buffer_bytes must be at least 1024".to_owned())
    } else if timeout < Duration::from_millis(1) {
        Some("transaction_timeout must be at least 1 ms".to_owned())
    } else if options.purge_interval.is_zero() {
        Some("purge_interval must be above zero".to_owned())
    } else if own_timeout.is_some_and(|own| own != timeout) {
        Some("transaction.timeout.ms of the client differs from `transaction_timeout`; set one of them".to_owned())
    } else if let Some(why) = plan.why_lag_decides().filter(|_| !options.has_javas_time) {
        Some(format!(
            "the results would depend on lag: {why}. To accept such results, call `time_as_in_java`"
        ))
    } else {
        unusable(&config, plan).map(|(name, why)| {
            format!("a stream application cannot follow the client's setting {name}: {why}. Give it a client without this setting")
        })
    };
    if let Some(flaw) = flaw {
        return Err(StreamsError::Invalid(flaw));
    }
    options.needs_offsets = config.consumer.reset == Reset::Fail;
    config.consumer.isolation = Isolation::ReadCommitted;
    // The lookup decides where a partition starts, and counts what is gone.
    config.consumer.reset = Reset::Fail;
    config.consumer.poll_records_max = usize::MAX;
    // In a session, a broker leaves out a partition without news. A task that starts again would
    // never learn that such an input has no lag, and would wait for it.
    config.consumer.sessions = false;
    config.transaction.timeout = timeout;
    config.producer.delivery_timeout = config.producer.delivery_timeout.min(timeout);
    Ok(Client::with_config(client.env(), config))
}

/// The first setting that differs from its default and would have no effect, with the reason.
fn unusable(config: &Config, plan: &Plan) -> Option<(&'static str, &'static str)> {
    let (application, consumer) = (plan.application(), &config.consumer);
    let mut sources = plan.subtopologies().iter().flat_map(|it| &it.source_topics);
    let skips_history = consumer.has_chosen_reset && consumer.reset == Reset::Latest;
    let (group, default) = (&config.group, GroupOptions::new(""));
    let by_brokers = "the brokers decide this for a streams group";
    let exactly_once = "transactions need its default";
    #[rustfmt::skip]
    let settings = [
        ("group.id", !group.group_id.is_empty() && group.group_id != application, "the name of the topology is the group"),
        ("group.instance.id", group.instance_id.is_some(), "the state directory identifies an instance"),
        ("transactional.id", !config.transaction.transactional_id.is_empty(), "each instance makes its own"),
        ("session.timeout.ms", group.session_timeout != default.session_timeout, "set streams.session.timeout.ms of the group"),
        ("heartbeat.interval.ms", group.heartbeat_interval != default.heartbeat_interval, "set streams.heartbeat.interval.ms of the group"),
        ("partition.assignment.strategy", group.assignors != default.assignors, by_brokers),
        ("group.remote.assignor", group.server_assignor.is_some(), by_brokers),
        ("group.protocol", group.protocol != default.protocol, "it uses the protocol of streams groups"),
        ("auto.commit.interval.ms", group.auto_commit.is_some() && group.auto_commit != default.auto_commit, "use `commit_interval`"),
        ("max.poll.records", config.consumer.poll_records_max != ConsumerOptions::default().poll_records_max, "work is sliced by time"),
        ("auto.offset.reset", skips_history && !sources.all(|it| plan.starts_at_end(it)), "`Source::start_at_end` skips the history of an input"),
        ("partitioner", config.producer.partitioner != Partitioner::default(), "give it to each `Source` and `Sink`"),
        ("acks", config.producer.acks != Acks::All, exactly_once),
        ("enable.idempotence", !config.producer.idempotent, exactly_once),
    ];
    settings
        .into_iter()
        .find_map(|(name, is_set, why)| is_set.then_some((name, why)))
}
