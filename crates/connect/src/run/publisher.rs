//! Keeps the status topic equal to the tasks of this worker.
//!
//! It compares instead of remembering what it has written. So a late write of a task's previous owner is
//! corrected.

use std::time::Duration;

use client::ProducerRecord;
use env::{Env, race, watch};
use serde::Serialize;

use super::placement::Slots;
use crate::store::{Status, StatusKey, TaskId, encode};
use crate::worker::Shared;

/// A change of the state is published at once, and any other change after this time.
const INTERVAL: Duration = Duration::from_secs(1);
/// Changes that come in a burst share a write.
const PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn run<E: Env>(shared: &Shared<E>, slots: watch::Receiver<Slots>) {
    // The table creates the topic. The producer would create it with the wrong settings.
    let _ = shared.statuses.position().wait_for(Option::is_some).await;
    loop {
        let mut changes = news(shared);
        changes.extend(leftovers(shared, *slots.borrow()));
        if let Err(error) = write(shared, changes).await {
            tracing::debug!(%error, "the status of tasks cannot be stored");
        }
        shared.sleep(PAUSE).await;
        race(shared.status_changed.notified(), shared.sleep(INTERVAL)).await;
    }
}

/// Stores changes, and waits until this worker has read them.
pub(crate) async fn write<E: Env>(
    shared: &Shared<E>,
    changes: Vec<(StatusKey, Option<Status>)>,
) -> Result<(), String> {
    if changes.is_empty() {
        return Ok(());
    }
    send(shared, &changes).await.map_err(|it| it.to_string())?;
    shared
        .statuses
        .catch_up()
        .await
        .map_err(|it| it.to_string())
}

/// Stores records in the status topic. `None` deletes a key.
pub(super) async fn send<E: Env, K: Serialize + Sync, V: Serialize + Sync>(
    shared: &Shared<E>,
    changes: &[(K, Option<V>)],
) -> client::Result<()> {
    if changes.is_empty() {
        return Ok(());
    }
    let topic = shared.options.topic("status");
    let record = |(key, value): &(K, Option<V>)| ProducerRecord {
        topic: topic.clone(),
        partition: Some(0),
        key: Some(encode(key)),
        value: value.as_ref().map(encode),
        ..ProducerRecord::default()
    };
    let records: Vec<_> = changes.iter().map(record).collect();
    let sent = shared.status_producer.send_all(records).await;
    sent.map(drop).map_err(|it| it.error)
}

fn news<E: Env>(shared: &Shared<E>) -> Vec<(StatusKey, Option<Status>)> {
    let local = shared.local.lock().clone();
    let mut changes = Vec::new();
    shared.statuses.read(|stored| {
        for (id, progress) in local {
            let known = stored.topics.get(&id.connector);
            for topic in progress.take_topics() {
                if !known.is_some_and(|it| it.contains(topic.as_str())) {
                    let (connector, topic) = (id.connector.clone(), topic.into());
                    changes.push((
                        StatusKey::Topic { connector, topic },
                        Some(Status::default()),
                    ));
                }
            }
            progress.inherit(stored.tasks.get(&id));
            progress.follow(&stored.notes);
            let status = progress.status(shared.env.clock());
            if stored.tasks.get(&id) != Some(&status) {
                changes.push((StatusKey::Task(id), Some(status)));
            }
        }
    });
    changes
}

/// Deletes the statuses in this worker's slots whose tasks do not exist any more.
fn leftovers<E: Env>(shared: &Shared<E>, slots: Slots) -> Vec<(StatusKey, Option<Status>)> {
    let versions: Vec<(TaskId, i64)> = shared.statuses.read(|stored| {
        let mine = stored.tasks.iter().filter(|(id, _)| slots.has(id));
        mine.map(|(id, status)| (id.clone(), status.task_version))
            .collect()
    });
    shared.configs.read(|configs| {
        let exists = |id: &TaskId| {
            configs
                .connectors
                .get(&id.connector)
                .is_some_and(|it| it.tasks().contains(&id.task))
        };
        (versions.into_iter())
            .filter(|(id, version)| *version < configs.next_version && !exists(id))
            .map(|(id, _)| (StatusKey::Task(id), None))
            .collect()
    })
}
