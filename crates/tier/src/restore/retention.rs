//! Keeps retention from deleting what was just restored. Records age while their cluster is down, and the oldest
//! ones of a topic are always about to expire.

use metadata::{ConfigResource, Image, ImageError, ResourceType, TopicImage};
use types::Wall;

/// An operator gets this time to look at the restored records.
const GRACE_MS: i64 = 24 * 3_600_000;

/// The parts of a partition that retention deletes as a whole, the oldest first: its chunks, and then its tail.
#[derive(Clone, Debug, Default)]
pub struct Stock {
    oldest: Option<Wall>,
    /// The size of the parts after the first.
    later_bytes: Option<u64>,
}

impl Stock {
    /// `newest` is the time by which retention judges the part.
    pub fn add(&mut self, newest: Wall, bytes: u64) {
        self.later_bytes = self.oldest.map(|_| self.later_bytes.unwrap_or(0) + bytes);
        self.oldest = Some(self.oldest.map_or(newest, |it| it.min(newest)));
    }
}

/// Lifts each limit of a topic that would delete some of its `partitions`' records at once, or within a day.
/// Returns those settings with their old values.
///
/// # Errors
/// `image` lacks the topic.
pub fn lift_limits(
    image: &mut Image,
    topic: &TopicImage,
    partitions: &[Stock],
    now: Wall,
) -> Result<Vec<(&'static str, i64)>, ImageError> {
    let config = &topic.config;
    let expires = |ms: &i64| {
        let mut ages = partitions
            .iter()
            .filter_map(|it| Some(now.0.saturating_sub(it.oldest?.0)));
        ages.any(|age| age.saturating_add(GRACE_MS) > *ms)
    };
    let overflows = |bytes: &u64| partitions.iter().any(|it| it.later_bytes >= Some(*bytes));
    let limits = [
        (
            ("retention.ms", config.retention_ms.filter(expires)),
            (
                "local.retention.ms",
                config.tiering.and_then(|it| it.local_retention_ms),
            ),
        ),
        (
            (
                "retention.bytes",
                config
                    .retention_bytes
                    .filter(overflows)
                    .map(u64::cast_signed),
            ),
            (
                "local.retention.bytes",
                (config.tiering.and_then(|it| it.local_retention_bytes)).map(u64::cast_signed),
            ),
        ),
    ];
    let mut lifted = Vec::new();
    for ((key, limit), (local_key, local)) in limits {
        let Some(limit) = limit.filter(|_| config.deletes()) else {
            continue;
        };
        // The disks follow the lifted limit unless they have their own, and would fill up.
        let local = local.filter(|_| config.tiering.is_some_and(|it| it.uploads));
        for (name, value) in local
            .map(|it| (local_key, it))
            .into_iter()
            .chain([(key, -1)])
        {
            let resource = ConfigResource::new(ResourceType::Topic, topic.name.clone());
            image.apply(&resource.record(name.into(), Some(value.to_string().into())))?;
        }
        lifted.push((key, limit));
    }
    Ok(lifted)
}
