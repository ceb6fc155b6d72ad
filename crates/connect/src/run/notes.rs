//! Writes the notes of tasks, and answers their questions about other connectors.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::{Admin, Isolation, OffsetSpec, TimestampMs};
use env::{Clock, Env};
use futures_util::future::BoxFuture;
use serde::Serialize;

use super::{of_client, of_table, publisher};
use crate::api::peers::Peers;
use crate::kind::Role;
use crate::store::{Notes, Skipped, Stored, Subject, TaskId};
use crate::worker::Shared;
use crate::{Context, Error, Offset, Offsets, Place, Result, Str, TopicPartition, Trouble};

/// Lets a task use the calls of [`Peers`].
pub(super) fn connect<E: Env>(shared: &Arc<Shared<E>>, context: &mut Context<E>) {
    let peers: Arc<dyn Peers> = shared.clone();
    context.resources = context.resources.clone().with(peers);
}

/// Stores notes durably. `None` deletes one.
pub(crate) async fn write<E: Env, V: Serialize + Sync>(
    shared: &Shared<E>,
    notes: &[(Subject, Option<V>)],
) -> Result<()> {
    let written = publisher::send(shared, notes).await;
    written.map_err(|it| of_client(it).context("cannot write to the workers' status topic"))
}

/// Adds to the records that a task has left out. It must be done before an offset passes them.
pub(super) async fn add_skipped<E: Env>(
    shared: &Shared<E>,
    id: &TaskId,
    skipped: BTreeMap<String, Skipped>,
) -> Result<()> {
    shared.statuses.catch_up().await.map_err(of_table)?;
    let notes = shared.statuses.read(|stored| {
        let known = stored.notes.skipped.get(&id.connector);
        let add = |(topic, mut new): (String, Skipped)| {
            let old = known.and_then(|it| it.get(&(topic.clone(), id.task)));
            new.count += old.map_or(0, |it| it.count);
            let (connector, task) = (id.connector.clone(), id.task);
            (
                Subject::Skipped {
                    connector,
                    topic,
                    task,
                },
                Some(new),
            )
        };
        Vec::from_iter(skipped.into_iter().map(add))
    });
    write(shared, &notes).await
}

/// A warning for each topic of which a task has left out records. Task 0 also shows those of the tasks that the
/// connector no longer has.
pub(super) fn skipped_troubles(notes: &Notes, id: &TaskId, task_count: usize) -> Vec<Trouble> {
    let all = notes.skipped.get(&id.connector).into_iter().flatten();
    let own = all.filter(|((_, task), _)| *task == id.task || id.task == 0 && *task >= task_count);
    let trouble = |((topic, _), it): (&(String, usize), &Skipped)| {
        let cause = match it.count {
            1 => format!("A bad record was skipped: {}.", it.last),
            count => format!(
                "{count} bad records were skipped. The last was {}.",
                it.last
            ),
        };
        let place = match &it.kept_in {
            Some(name) => format!("The dead letters are in the topic {name}."),
            None => "The connector keeps no dead letters.".to_owned(),
        };
        let remedy = format!(
            "{place} When you have dealt with what is missing, end this warning with DELETE /connectors/{}/skipped.",
            id.connector
        );
        Trouble::warning(topic, cause, remedy)
    };
    own.map(trouble).collect()
}

/// The offset of a place in each of these partitions.
pub(super) async fn offsets<E: Env>(
    admin: &mut Admin<E>,
    partitions: Vec<TopicPartition>,
    place: Place,
) -> Result<BTreeMap<TopicPartition, Offset>> {
    let first = match place {
        Place::Start => OffsetSpec::Earliest,
        Place::End => OffsetSpec::Latest,
        Place::Time(ms) => OffsetSpec::Timestamp(TimestampMs(ms.max(0))),
    };
    let (mut offsets, mut rest) = (BTreeMap::new(), partitions);
    // No record may be as new as the time.
    for spec in [first, OffsetSpec::Latest] {
        if rest.is_empty() {
            break;
        }
        let places = std::mem::take(&mut rest)
            .into_iter()
            .map(|at| (at, spec))
            .collect();
        for (at, found) in admin.list_offsets(places, Isolation::ReadCommitted).await {
            match found.map_err(of_client)?.offset {
                Some(offset) => drop(offsets.insert(at, offset)),
                None => rest.push(at),
            }
        }
    }
    match rest.first() {
        Some(at) => Err(Error::retriable(format!("{at} has no end yet"))),
        None => Ok(offsets),
    }
}

impl<E: Env> Peers for Shared<E> {
    fn snapshot_requests(&self) -> BTreeMap<String, i64> {
        self.statuses.read(|it| it.notes.requests.clone())
    }

    fn stored_offsets(&self, connector: &str, field: &str) -> Offsets {
        self.offsets.read(|it| it.having(connector, field))
    }

    fn snapshot_source(&self, topic: &str) -> Option<String> {
        let writers = self.statuses.read(|stored| {
            let users = stored.topics.iter().filter(|(_, it)| it.contains(topic));
            Vec::from_iter(users.map(|(name, _)| name.clone()))
        });
        let repeats = |stored: Arc<Stored>| {
            let kind = self
                .worker
                .kind(stored.config.get("connector.class")?.trim())
                .ok()?;
            Some(matches!(&kind.role, Role::Source(it) if (it.repeats_snapshots)(&stored.config)))
        };
        writers.into_iter().find(|name| {
            let stored = self.configs.read(|it| it.connectors.get(name).cloned());
            stored.and_then(repeats) == Some(true)
        })
    }

    /// The number is a time, so that it also grows if the status topic is lost.
    fn request_snapshot<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<i64>> {
        Box::pin(async move {
            self.statuses.catch_up().await.map_err(of_table)?;
            let last = self
                .statuses
                .read(|it| it.notes.requests.get(topic).copied());
            let number = self.env.clock().wall().0.max(last.unwrap_or(0) + 1);
            let topic = topic.to_owned();
            write(self, &[(Subject::Request { topic }, Some(number))]).await?;
            self.statuses.catch_up().await.map_err(of_table)?;
            Ok(number)
        })
    }

    fn offsets<'a>(
        &'a self,
        topic: &'a str,
        place: Place,
    ) -> BoxFuture<'a, Result<BTreeMap<TopicPartition, Offset>>> {
        Box::pin(async move {
            let (mut admin, names) = (self.client.admin(), [Str::from(topic)]);
            let mut partitions = Vec::new();
            for (name, found) in admin.describe_topics(&names).await.map_err(of_client)? {
                let numbers = found.map_err(of_client)?.partitions.into_keys();
                partitions.extend(numbers.map(|it| TopicPartition::new(name.clone(), it)));
            }
            offsets(&mut admin, partitions, place).await
        })
    }
}
