//! Finds topics and their partitions.

pub mod offsets;
pub mod redrive;
pub mod show;
pub mod sizes;
pub mod tiers;
pub mod trim;

use anyhow::Result;
use client::{Admin, Topic, TopicPartition};
use env_tokio::TokioEnv;
use metadata::configs;
use protocol::Str;
use types::Uuid;

use crate::effect::{Excess, created_again};
use crate::exit::{Exit, Failure, Tally};

/// The largest request. The topic's `max.message.bytes` decides how large a record may be, so this is as much as a broker
/// accepts: `socket.request.max.bytes`, with some space for the header of the request.
pub const REQUEST_BYTES_MAX: usize = (100 << 20) - (64 << 10);

/// All topics.
pub async fn list(admin: &mut Admin<TokioEnv>) -> Result<Vec<Topic>> {
    let listed = admin.list_topics().await;
    Ok(listed.map_err(|error| Failure::client("listing topics", &error))?)
}

/// The named topics that exist. For each of the others this prints an error, with a similar name if there is one.
pub async fn find(
    admin: &mut Admin<TokioEnv>,
    names: &[String],
    tally: &mut Tally,
) -> Result<Vec<Topic>> {
    let wanted: Vec<Str> = names.iter().map(Str::from).collect();
    let described = admin
        .describe_topics(&wanted)
        .await
        .map_err(|error| Failure::client("looking up topics", &error))?;
    let mut topics = Vec::new();
    for (name, result) in described {
        match result {
            Ok(topic) => topics.push(topic),
            Err(error) => {
                let mut failure = Failure::client(&format!("topic {name}"), &error);
                if failure.exit == Exit::NotFound {
                    failure.message = format!("topic {name} does not exist");
                    if let Ok(known) = admin.list_topics().await
                        && let Some(near) =
                            nearest(&name, known.iter().map(|topic| topic.name.as_str()))
                    {
                        failure = failure.next(format!(
                            "did you mean `{near}`? `ottla topic list` shows all topics"
                        ));
                    }
                }
                tally.failed(&failure);
            }
        }
    }
    Ok(topics)
}

/// The topic of this name, unless it is another one than the user was shown.
pub async fn find_again(admin: &mut Admin<TokioEnv>, name: &str, id: Uuid) -> Result<Topic> {
    let topic = find_one(admin, name).await?;
    match topic.id == id {
        true => Ok(topic),
        false => Err(Failure::from(Excess::Other(created_again(name))).into()),
    }
}

pub async fn find_one(admin: &mut Admin<TokioEnv>, name: &str) -> Result<Topic> {
    let mut tally = Tally::quiet();
    let mut found = find(admin, &[name.to_owned()], &mut tally).await?;
    tally.result()?;
    Ok(found
        .pop()
        .expect("a topic is found, or counted as a failure"))
}

/// The known name that is most similar to a misspelt one.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let (distance, near) = known
        .filter_map(|other| Some((configs::distance(other, name)?, other)))
        .min()?;
    (distance <= 1 + name.len() / 5).then_some(near)
}

/// The partitions of a topic: all, or the wanted ones, which must exist.
pub fn partitions_of(topic: &Topic, wanted: &[i32]) -> Result<Vec<TopicPartition>> {
    for partition in wanted {
        if !topic.partitions.contains_key(partition) {
            let text = format!("topic {} has no partition {partition}", topic.name);
            let has = match topic.partitions.len() {
                1 => "it has one partition, 0".to_owned(),
                count => format!("it has the partitions 0 to {}", count.saturating_sub(1)),
            };
            return Err(Failure::new(Exit::NotFound, text).next(has).into());
        }
    }
    let kept = |partition: &&i32| wanted.is_empty() || wanted.contains(partition);
    let at = |partition: &i32| TopicPartition::new(topic.name.clone(), *partition);
    Ok(topic.partitions.keys().filter(kept).map(at).collect())
}

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["orders", "payments", "x"];
        assert_eq!(nearest("order", known.into_iter()), Some("orders"));
        assert_eq!(nearest("paymenst", known.into_iter()), Some("payments"));
        assert_eq!(nearest("paiments", known.into_iter()), Some("payments"));
        assert_eq!(nearest("invoices", known.into_iter()), None);
        assert_eq!(nearest("orders", std::iter::empty()), None);
    }
}
