//! Ends the warnings about the bad records that a connector has left out.

use env::Env;

use super::{Handled, Response, find, not_found};
use crate::run::notes;
use crate::store::Subject;
use crate::worker::Shared;

pub(super) async fn clear<E: Env>(shared: &Shared<E>, name: &str) -> Handled {
    find(shared, name).await?.ok_or_else(|| not_found(name))?;
    store(shared, name, Vec::new()).await?;
    for progress in shared.local.lock().values() {
        shared.statuses.read(|it| progress.follow(&it.notes));
    }
    Ok(Response::empty(204))
}

/// A new connector with the name of a deleted one has no warnings, and no bookmark replaces its group's offsets.
pub(super) async fn forget<E: Env>(shared: &Shared<E>, name: &str) -> Handled<()> {
    let (connector, version) = (name.to_owned(), shared.configs.read(|it| it.next_version));
    store(
        shared,
        name,
        vec![(Subject::Deletion { connector }, Some(version))],
    )
    .await
}

/// Deletes the notes about skipped records, together with other `changes`.
async fn store<E: Env>(
    shared: &Shared<E>,
    name: &str,
    mut changes: Vec<(Subject, Option<i64>)>,
) -> Handled<()> {
    shared.statuses.catch_up().await?;
    shared.statuses.read(|stored| {
        for (topic, task) in stored
            .notes
            .skipped
            .get(name)
            .into_iter()
            .flat_map(|it| it.keys())
        {
            let (connector, topic, task) = (name.to_owned(), topic.clone(), *task);
            changes.push((
                Subject::Skipped {
                    connector,
                    topic,
                    task,
                },
                None,
            ));
        }
    });
    (notes::write(shared, &changes).await).map_err(|error| Response::error(500, error))?;
    Ok(shared.statuses.catch_up().await?)
}
