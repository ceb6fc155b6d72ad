//! Creates topics on first use (`auto.create.topics.enable`).

use std::collections::BTreeMap;

use env::{Clock, Env};
use metadata::Image;
use protocol::Str;
use types::ErrorCode;

use super::Call;
use crate::cluster::auto_create::{REPLICATION_FACTOR, create, new_topic};
use crate::context::Context;
use crate::guard::Create;
use crate::guard::rejections::Reason;

/// The highest number of records for one request, as for CreateTopics. A topic needs one record,
/// and one for each partition.
const RECORDS_MAX: usize = 10_000;

/// Creates the missing topics if that is allowed, and returns an error for each. As in Kafka, the
/// error is `UNKNOWN_TOPIC_OR_PARTITION` for a topic that is being created, because clients then
/// try again. It is `INVALID_TOPIC_EXCEPTION` for a name that is not allowed.
///
/// The controller creates all topics in one decision, so nothing continues after the client
/// disconnects. Topics above the limit of a request or of the cluster also get
/// `UNKNOWN_TOPIC_OR_PARTITION`. If the limit of the request was reached, the client's next request
/// creates more. If the limit of the cluster was reached, a warning is logged.
pub(crate) async fn missing_topics<E: Env>(
    call: &Call<'_, E>,
    image: &Image,
    missing: Vec<Str>,
    may_create: bool,
) -> Vec<(Str, ErrorCode)> {
    let context = call.context;
    // The later requests of this connection would wait for seconds, also those for other topics.
    let is_hopeless = || {
        image.has_several_brokers()
            && (context.shards.replication.contacts).lacks_controller(context.env.clock().mono())
    };
    let may_create = may_create
        && !missing.is_empty()
        && !is_hopeless()
        && image.broker_config().auto_create_topics_enable;
    let (mut valid, invalid) = missing
        .iter()
        .partition::<Vec<&Str>, _>(|name| metadata::names::check(name).is_ok());
    let mut errors: BTreeMap<Str, ErrorCode> = BTreeMap::new();
    for name in invalid {
        errors.insert(name.clone(), ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    if may_create {
        // A topic that a client makes would keep the link from copying that of the source.
        let reserved = image.links().reserved_names();
        valid.retain(|name| !reserved.iter().any(|it| it.has(name)));
    }
    let wanted = if may_create { valid.len() } else { 0 };
    let mut left = wanted.min(room(context, image, wanted));
    let partitions = usize::try_from(image.broker_config().num_partitions).unwrap_or(1);
    valid.retain(|name| {
        if left == 0 {
            return false;
        }
        if let Err(error) = call.access.check_cluster_or_topic(Create, name) {
            errors.insert((*name).clone(), error);
            return false;
        }
        left -= 1;
        call.meter.mutate(partitions, true, &mut 0).is_ok()
    });
    if !valid.is_empty() {
        let topics = valid.iter().map(|name| new_topic(name, image)).collect();
        let made = create(&context.cluster, topics).await.unwrap_or_default();
        for (name, error) in made {
            // Clients try again after all other errors.
            let is_final = match error {
                ErrorCode::INVALID_TOPIC_EXCEPTION => true,
                // Without the setting, the error means that the cluster is still starting.
                ErrorCode::INVALID_REPLICATION_FACTOR => image.layers().is_set(REPLICATION_FACTOR),
                _ => false,
            };
            if is_final {
                errors.insert(name, error);
            }
        }
    }
    let error = |name: &Str| {
        let known = errors.get(name).copied();
        known.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    };
    missing
        .into_iter()
        .map(|name| {
            let error = error(&name);
            (name, error)
        })
        .collect()
}

/// How many of the `wanted` topics can be created now.
fn room<E: Env>(context: &Context<E>, image: &Image, wanted: usize) -> usize {
    let each = usize::try_from(image.broker_config().num_partitions).unwrap_or(1);
    let at_once = (RECORDS_MAX / (1 + each)).max(1);
    let per_broker = usize::try_from(image.broker_config().auto_create_max_partitions_per_broker);
    let limit = per_broker
        .unwrap_or(0)
        .saturating_mul(image.brokers().count());
    let partitions = image.partition_count();
    let room = limit.saturating_sub(partitions) / each.max(1);
    if wanted > room && context.telemetry.rejections.count(Reason::AutoCreate) {
        tracing::warn!(
            event = "auto_create_refused",
            topics = wanted,
            partitions,
            limit,
            "topics are not made on first use, because the cluster has too many partitions: create them \
             by request, or raise ottla.auto.create.max.partitions.per.broker"
        );
    }
    at_once.min(room)
}
