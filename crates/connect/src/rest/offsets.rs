//! Shows, changes and resets the offsets of a connector (KIP-875).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::table::TableError;
use client::{CommittedOffset, ErrorCode};
use env::{Clock, Env};
use serde::Deserialize;

use super::{Handled, Object, Response, find, not_found, parse};
use crate::kind::{Role, SinkKind, SinkOffsets, SourceKind};
use crate::run::notes;
use crate::run::sink::group_id;
use crate::run::source::take_over;
use crate::store::{Bookmark, SourceOffsets, Stored, Subject, Target, TaskId};
use crate::worker::Shared;
use crate::{Error, ErrorKind, Json, Offset, Offsets, TopicPartition, json};

const GROUP_POLL: Duration = Duration::from_millis(100);

#[derive(Deserialize)]
struct Change {
    partition: Object,
    offset: Option<Object>,
}

pub(super) async fn show<E: Env>(shared: &Shared<E>, name: &str) -> Handled {
    let stored = find(shared, name).await?.ok_or_else(|| not_found(name))?;
    let offsets: Json = if stored.is_source {
        shared.offsets.catch_up().await?;
        let offsets = shared.offsets.read(|it| it.of(name));
        offsets
            .iter()
            .map(|(partition, offset)| json!({"partition": partition, "offset": offset}))
            .collect()
    } else {
        let entry = |(at, offset): (TopicPartition, Offset)| {
            let partition =
                json!({"kafka_partition": at.partition, "kafka_topic": at.topic.as_str()});
            json!({"partition": partition, "offset": {"kafka_offset": offset.0}})
        };
        let mut offsets = bookmarks(shared, name).await?;
        offsets.extend(
            sink_offsets(shared, name)
                .await?
                .into_iter()
                .map(|(at, it)| (at, Some(it))),
        );
        offsets
            .into_iter()
            .filter_map(|(at, it)| Some((at, it?)))
            .map(entry)
            .collect()
    };
    Ok(Response::json(200, json!({"offsets": offsets})))
}

pub(super) async fn alter<E: Env>(shared: &Shared<E>, name: &str, body: &[u8]) -> Handled {
    #[derive(Deserialize)]
    struct Request {
        #[serde(default)]
        offsets: Vec<Change>,
    }
    let Request { offsets } = parse(
        body,
        r#"{"offsets": [{"partition": {...}, "offset": {...}}]}"#,
    )?;
    if offsets.is_empty() {
        return Err(Response::error(
            400,
            "Partitions / offsets need to be provided for an alter offsets request",
        ));
    }
    change(shared, name, Some(offsets)).await?;
    Ok(Response::json(
        200,
        json!({"message": "The offsets for this connector have been altered successfully"}),
    ))
}

pub(super) async fn reset<E: Env>(shared: &Shared<E>, name: &str) -> Handled {
    change(shared, name, None).await?;
    Ok(Response::json(
        200,
        json!({"message": "The offsets for this connector have been reset successfully"}),
    ))
}

/// Without `changes`, it removes all offsets.
async fn change<E: Env>(
    shared: &Shared<E>,
    name: &str,
    changes: Option<Vec<Change>>,
) -> Handled<()> {
    let stored = stopped(shared, name).await?;
    let plan = shared.plan(&stored).await?;
    let (kind, context) = (plan.kind, plan.context);
    let refuse = |error: Error| {
        let status = if error.kind() == ErrorKind::Retriable {
            503
        } else {
            400
        };
        Response::error(status, plan.redactor.error(&error))
    };
    match &kind.role {
        Role::Source(kind) => change_source(shared, kind, &context, &stored, changes, refuse).await,
        Role::Sink(kind) => change_sink(shared, kind, &context, changes, refuse).await,
    }
}

async fn stopped<E: Env>(shared: &Shared<E>, name: &str) -> Handled<Arc<Stored>> {
    let stored = find(shared, name).await?.ok_or_else(|| not_found(name))?;
    if stored.target != Target::Stopped {
        return Err(Response::error(
            400,
            format!(
                "Connectors must be in the STOPPED state before their offsets can be modified. This can be done for the \
             specified connector by issuing a 'PUT' request to the '/connectors/{name}/stop' endpoint"
            ),
        ));
    }
    Ok(stored)
}

/// The request acts as task 0. So it fences all earlier tasks, and a resumed task fences it.
async fn change_source<E: Env>(
    shared: &Shared<E>,
    kind: &SourceKind<E>,
    context: &crate::Context<E>,
    stored: &Stored,
    changes: Option<Vec<Change>>,
    refuse: impl Fn(Error) -> Response,
) -> Handled<()> {
    let name = context.name();
    let producer = take_over(shared, &shared.client, &TaskId::new(name, 0), stored).await;
    let mut producer =
        (producer.map_err(|error| Response::error(503, error))?).ok_or_else(|| {
            Response::error(
                409,
                "The connector has changed meanwhile. Its offsets were not modified.",
            )
        })?;
    let mut offsets = Offsets::default();
    match changes {
        Some(changes) => {
            (changes.into_iter()).for_each(|it| offsets.set(it.partition.into(), it.offset.into()))
        }
        None => (shared.offsets.read(|it| it.of(name)).iter())
            .for_each(|(it, _)| offsets.set(it.clone(), Json::Null)),
    }
    (kind.alter_offsets)(context, &offsets)
        .await
        .map_err(refuse)?;
    let write = async {
        let transaction = producer.begin().await?;
        for record in SourceOffsets::records(&shared.options.topic("offsets"), name, &offsets) {
            drop(transaction.send(record).await?);
        }
        transaction.commit().await
    };
    write.await.map_err(|error| Response::error(500, error))
}

async fn change_sink<E: Env>(
    shared: &Shared<E>,
    kind: &SinkKind<E>,
    context: &crate::Context<E>,
    changes: Option<Vec<Change>>,
    refuse: impl Fn(Error) -> Response,
) -> Handled<()> {
    let (name, group) = (context.name(), group_id(context.name()));
    let changes: Option<SinkOffsets> = changes
        .map(|it| it.iter().map(sink_change).collect())
        .transpose()?;
    wait_for_empty_group(shared, name).await?;
    stopped(shared, name).await?;
    let offsets = match changes {
        Some(changes) => changes,
        None => all_partitions(shared, context).await?,
    };
    (kind.alter_offsets)(context, &offsets)
        .await
        .map_err(refuse)?;
    let set: BTreeMap<_, _> = (offsets.iter())
        .filter_map(|(at, offset)| Some((at.clone(), CommittedOffset::new((*offset)?, None))))
        .collect();
    let committed = sink_offsets(shared, name).await?;
    let removed: Vec<_> = committed
        .into_keys()
        .filter(|at| offsets.get(at) == Some(&None))
        .collect();
    let failed = |error| Response::error(500, error);
    let (mut admin, mut results) = (shared.client.admin(), BTreeMap::new());
    if !set.is_empty() {
        results.extend(
            admin
                .alter_group_offsets(&group, &set)
                .await
                .map_err(failed)?,
        );
    }
    if !removed.is_empty() {
        results.extend(
            admin
                .delete_group_offsets(&group, &removed)
                .await
                .map_err(failed)?,
        );
    }
    let version = stopped(shared, name).await?.version;
    let bookmark = |offset: Offset| Bookmark {
        offset: offset.0,
        passed: offset.0,
        is_committed: true,
        version,
        time_ms: shared.env.clock().wall().0,
        ..Bookmark::default()
    };
    let changed = offsets
        .iter()
        .filter(|(at, _)| results.get(at).is_none_or(Result::is_ok));
    let changed =
        Vec::from_iter(changed.map(|(at, it)| (Subject::bookmark(name, at), it.map(bookmark))));
    (notes::write(shared, &changed).await).map_err(|error| Response::error(500, error))?;
    results.into_iter().try_for_each(|(at, result)| {
        result.map_err(|error| {
            Response::error(400, format!("The offset of {at} was not modified: {error}"))
        })
    })
}

/// The partitions with a bookmark, each with the offset that counts if the group's has expired.
async fn bookmarks<E: Env>(shared: &Shared<E>, name: &str) -> Handled<SinkOffsets> {
    shared.statuses.catch_up().await?;
    let all = shared.statuses.read(|stored| {
        let partitions = stored
            .notes
            .bookmarks
            .get(name)
            .into_iter()
            .flat_map(|it| it.keys());
        Vec::from_iter(
            partitions.map(|at| (at.clone(), stored.notes.substitute(name, at).cloned())),
        )
    });
    let mut names = Vec::from_iter(all.iter().map(|(at, _)| at.topic.clone()));
    names.dedup();
    let mut ids = BTreeMap::new();
    if !names.is_empty() {
        let topics = shared.client.admin().describe_topics(&names).await;
        let topics = topics.map_err(TableError::NotDone)?.into_iter();
        ids.extend(topics.filter_map(|(name, it)| Some((name, it.ok()?.id.to_string()))));
    }
    let offset = |(at, bookmark): (TopicPartition, Option<Bookmark>)| {
        let is_of_topic =
            |it: &Bookmark| it.topic_id.is_none() || it.topic_id.as_ref() == ids.get(&at.topic);
        let offset = bookmark.filter(|it| it.is_committed && is_of_topic(it));
        (at, offset.map(|it| Offset(it.offset)))
    };
    Ok(all.into_iter().map(offset).collect())
}

/// A sink that keeps offsets in its target can have some for which the group has none.
async fn all_partitions<E: Env>(
    shared: &Shared<E>,
    context: &crate::Context<E>,
) -> Handled<SinkOffsets> {
    let (mut admin, settings) = (shared.client.admin(), context.settings());
    let names = crate::run::sink::matching_topics(&mut admin, settings, &shared.options).await;
    let names = (names.map_err(|error| Response::error(503, error))?).unwrap_or_else(|| {
        settings
            .list("topics")
            .into_iter()
            .map(Into::into)
            .collect()
    });
    let mut all: SinkOffsets = sink_offsets(shared, context.name())
        .await?
        .into_keys()
        .chain(bookmarks(shared, context.name()).await?.into_keys())
        .map(|at| (at, None))
        .collect();
    for (name, topic) in admin
        .describe_topics(&names)
        .await
        .map_err(TableError::NotDone)?
    {
        let partitions = topic.into_iter().flat_map(|it| it.partitions.into_keys());
        all.extend(
            partitions.map(|partition| (TopicPartition::new(name.clone(), partition), None)),
        );
    }
    Ok(all)
}

fn sink_change(change: &Change) -> Handled<(TopicPartition, Option<Offset>)> {
    let number = |json: &Json| {
        json.as_i64()
            .or_else(|| json.as_str()?.parse().ok())
            .filter(|it| *it >= 0)
    };
    let topic = change.partition.get("kafka_topic").and_then(Json::as_str);
    let partition = change.partition.get("kafka_partition").and_then(number);
    let (topic, partition) = topic.zip(partition.and_then(|it| it.try_into().ok())).ok_or_else(|| {
        Response::error(400, "The partition for a sink connector offset must contain the keys 'kafka_topic' and 'kafka_partition'")
    })?;
    let offset = change.offset.as_ref().map(|offset| {
        (offset.get("kafka_offset").and_then(number).map(Offset))
            .ok_or_else(|| Response::error(400, "The offset for a sink connector must be null, or have a 'kafka_offset' of at least 0"))
    });
    Ok((TopicPartition::new(topic, partition), offset.transpose()?))
}

/// The tasks of a connector that has just been stopped still commit their last offsets.
async fn wait_for_empty_group<E: Env>(shared: &Shared<E>, name: &str) -> Handled<()> {
    let (mut admin, group) = (shared.client.admin(), [group_id(name)]);
    let wait = async {
        loop {
            match admin.describe_groups(&group).await.pop() {
                Some((_, Ok(group))) if !group.members.is_empty() => shared.sleep(GROUP_POLL).await,
                Some((_, Err(error))) if error.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
                    return Err(TableError::NotDone(error));
                }
                _ => return Ok(()),
            }
        }
    };
    let waited = shared
        .within(2 * shared.options.session_timeout, wait)
        .await;
    Ok(waited.ok_or_else(|| {
        Response::error(
            409,
            format!("The group connect-{name} still has members. Try again later."),
        )
    })??)
}

async fn sink_offsets<E: Env>(
    shared: &Shared<E>,
    name: &str,
) -> Handled<BTreeMap<TopicPartition, Offset>> {
    let offsets = match shared
        .client
        .admin()
        .group_offsets(&group_id(name), None)
        .await
    {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => BTreeMap::new(),
        offsets => offsets.map_err(TableError::NotDone)?,
    };
    let offsets = offsets
        .into_iter()
        .map(|(at, committed)| Ok((at, committed?.offset)));
    Ok(offsets
        .collect::<client::Result<_>>()
        .map_err(TableError::NotDone)?)
}
