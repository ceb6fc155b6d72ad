//! What a link means for a producer: its batch is refused, held back, or forwarded to the source.

use metadata::links::{Linked, SEALED_BY};
use metadata::{Image, TopicImage};
use records::validate::{ProducePolicy, TargetCodec};
use records::{BatchHeader, TimestampType};
use types::ErrorCode;

use super::checks::Refusal;

/// Returns whether the batch goes to the source of a link. Then `policy` leaves it as it is.
pub(super) fn is_forwarded(
    image: &Image,
    topic: &TopicImage,
    index: i32,
    batch: &[u8],
    policy: &mut ProducePolicy,
) -> Result<bool, Refusal> {
    let Some(partition) = topic.partition(index) else {
        return Ok(false);
    };
    if partition.is_sealed {
        let why = format!(
            "Another cluster has taken this topic over, so it has {SEALED_BY}. Write to that cluster."
        );
        return Err(Refusal::new(ErrorCode::POLICY_VIOLATION, why));
    }
    let Some(linked) = partition.copy() else {
        return Ok(false);
    };
    check(image, linked, batch)?;
    policy.target_codec = TargetCodec::Producer;
    if policy.timestamp_type == TimestampType::LogAppendTime {
        policy.timestamp_type = TimestampType::CreateTime;
        (policy.before_max_ms, policy.after_max_ms) = (i64::MAX, i64::MAX);
    }
    Ok(true)
}

fn check(image: &Image, linked: &Linked, batch: &[u8]) -> Result<(), Refusal> {
    if linked.topic.phase.holds_producers() {
        // Clients repeat a batch after this code, and know that nothing was written.
        let why = "This cluster is taking the topic over from its source";
        return Err(Refusal::new(ErrorCode::NOT_ENOUGH_REPLICAS, why));
    }
    let link =
        (image.links().get(linked.topic.link)).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
    let next = if BatchHeader::parse(batch).is_ok_and(|it| it.attributes.is_transactional()) {
        "It forwards no transactions, so promote the topic first"
    } else if link.definition.forwards {
        return Ok(());
    } else {
        "Write to its source, or run `ottla link forward` or `ottla link promote`"
    };
    let why = format!("The link {} copies this topic. {next}.", link.name);
    Err(Refusal::new(ErrorCode::POLICY_VIOLATION, why))
}
