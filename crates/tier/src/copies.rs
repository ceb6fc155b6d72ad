//! What a restore needs beside the metadata and the chunks: the defaults of topics, which can come from the files
//! of the brokers, and the schemas of the registry, which must not wait for a chunk. Brokers upload each when it changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use env::objects::WHOLE;
use metadata::configs::key::Value;
use metadata::configs::resolve::broker_key_of_topic_key;
use metadata::configs::{self, AGREED_KEYS, Scope};
use metadata::{Image, names};
use types::Uuid;

pub use crate::format::copies::Defaults;
use crate::format::copies::{decode_defaults, decode_log};
use crate::key::{self, CopyKey, Key, Subject};
use crate::{Bucket, TierError};

/// A copy that has not changed is uploaded again after this time, in case it was deleted.
pub const REFRESH_MS: i64 = 3_600_000;
/// So many copies of a subject stay, because the newest can be damaged.
const KEPT: usize = 2;

/// The defaults of topics that are in effect on the node with this image. Those that depend on the number of
/// brokers are left out.
#[must_use]
pub fn defaults_of(image: &Image) -> Defaults {
    let layers = image.layers();
    let keys = configs::keys(Scope::Topic)
        .iter()
        .filter_map(|it| broker_key_of_topic_key(it.name));
    let text = |key: &str| {
        let text = match layers.broker_value(key)? {
            Value::Integer(number) => number.to_string(),
            _ => layers
                .broker_text(configs::find(Scope::Broker, key)?)?
                .0
                .to_owned(),
        };
        Some((key.to_owned(), text))
    };
    let keys = keys.filter(|it| !AGREED_KEYS.contains(it));
    keys.filter_map(text).collect()
}

/// The defaults of the brokers of the cluster with these metadata. Where they differ, the value that keeps
/// more records wins. `None` if no broker has uploaded any, as those of older versions do not.
///
/// # Errors
/// The store fails.
pub async fn defaults(bucket: &Bucket, image: &Image) -> Result<Option<Defaults>, TierError> {
    let mut merged = None::<Defaults>;
    for (subject, keys) in list(bucket, own_space(image)).await? {
        if matches!(subject, Subject::Defaults(node) if image.broker(node).is_some())
            && let Some(defaults) = newest(bucket, &keys, decode_defaults).await?
        {
            for (key, value) in defaults {
                let known = merged.get_or_insert_default().entry(key.clone());
                let known = known.or_insert(value.clone());
                if keeps(&key, &value) > keeps(&key, known) {
                    *known = value;
                }
            }
        }
    }
    Ok(merged)
}

/// A value with a higher result keeps more records.
fn keeps(key: &str, value: &str) -> i64 {
    let number = value.trim().parse::<i64>().unwrap_or(0);
    match key {
        "log.retention.ms" | "log.retention.bytes" if number < 0 => i64::MAX,
        "log.cleanup.policy" if value.contains("delete") && value.contains("compact") => -2,
        "log.cleanup.policy" => -i64::from(value.contains("compact")),
        _ => number,
    }
}

/// The batches of the registry's topic. A restored cluster has none of its own until its node has run.
///
/// # Errors
/// The store fails.
pub async fn schemas(bucket: &Bucket, image: &Image) -> Result<Option<Bytes>, TierError> {
    let Some(topic) = image.topic(names::SCHEMAS_TOPIC) else {
        return Ok(None);
    };
    let spaces = Vec::from_iter(image.spaces().into_iter().flat_map(|it| it.all()));
    for space in spaces.into_iter().rev() {
        if let Some(keys) = list(bucket, space).await?.get(&Subject::Schemas(topic.id))
            && let Some(log) = newest(bucket, keys, decode_log).await?
        {
            return Ok(Some(log));
        }
    }
    Ok(None)
}

impl Bucket {
    /// Uploads a copy, and reads its checksum back.
    ///
    /// # Errors
    /// As for [`Bucket::store`].
    pub async fn store_copy(&self, key: CopyKey, bytes: Bytes) -> Result<(), TierError> {
        let checksum = bytes.slice(bytes.len().saturating_sub(4)..);
        let range = (bytes.len() - checksum.len()) as u64..bytes.len() as u64;
        self.put(&key, bytes).await?;
        let is_same = |it: Bytes| (it == checksum).then_some(it);
        self.judge_read_back(
            key.space,
            self.read_checked(key.to_string(), range, is_same).await,
        )
    }
}

/// The copies that neither state of the metadata needs. The last state is the committed one.
pub(crate) async fn outdated(
    bucket: &Bucket,
    states: [&Image; 2],
) -> Result<Vec<String>, TierError> {
    let mut outdated = Vec::new();
    for (subject, keys) in list(bucket, own_space(states[1])).await? {
        let is_known = |image: &&Image| match subject {
            Subject::Defaults(node) => image.broker(node).is_some(),
            Subject::Schemas(id) => image.topic_by_id(id).is_some(),
        };
        let is_newer = keys.iter().any(|it| it.end >= states[0].position().0);
        let kept = if is_newer || states.iter().any(is_known) {
            KEPT
        } else {
            0
        };
        outdated.extend(keys.iter().rev().skip(kept).map(ToString::to_string));
    }
    Ok(outdated)
}

fn own_space(image: &Image) -> Uuid {
    image.spaces().map_or(Uuid::ZERO, |it| it.own)
}

/// The oldest first.
async fn list(bucket: &Bucket, space: Uuid) -> Result<BTreeMap<Subject, Vec<CopyKey>>, TierError> {
    let select = |key, _| match key {
        Key::Copy(key) => Some(key),
        _ => None,
    };
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for key in bucket.list(&key::copies_of(space), select).await? {
        all.entry(key.subject).or_default().push(key);
    }
    Ok(all)
}

async fn newest<T>(
    bucket: &Bucket,
    keys: &[CopyKey],
    decode: fn(Bytes) -> Option<T>,
) -> Result<Option<T>, TierError> {
    for key in keys.iter().rev() {
        match bucket.read_checked(key.to_string(), WHOLE, decode).await {
            Err(error @ TierError::Broken { .. }) => {
                tracing::warn!(event = "object_broken", %error, "trying an older copy");
            }
            read => return read.map(Some),
        }
    }
    Ok(None)
}
