//! Reads changelogs and global topics into the backend: for new active tasks, standby tasks and
//! global stores.

use bytes::Bytes;
use client::{ConsumerRecord, Offset, TimestampMs, TopicPartition};
use env::Env;
use topology::TaskError;
use topology::runtime::{Changelog, StoreId, StoreSpec, Task};

use super::Instance;
use super::adopt::{Start, store_key};
use crate::backend::Write;
use crate::error::Result;
use crate::job::blocking;
use crate::view::{Spaces, View, normalize};

/// The stores of a task, or the global stores, while they follow their topics.
pub(super) struct Restoring {
    pub spaces: Spaces,
    pub readers: Vec<Reader>,
    /// Empty unless the task is active.
    pub starts: Vec<Start>,
    pub changelogs: Vec<Changelog>,
}

/// Follows one partition of the topic of a store.
pub(super) struct Reader {
    store: StoreId,
    at: TopicPartition,
    position: Offset,
    /// The high watermark at the lookup.
    end: Offset,
    expiry: Expiry,
}

/// How far the old windows of a store are deleted. The changelog has no tombstones for them.
#[derive(Clone)]
struct Expiry {
    /// The largest timestamp so far.
    time: TimestampMs,
    /// The committed time of the store. Its windows can be open although it has newer ones.
    time_max: TimestampMs,
    cursor: Bytes,
}

impl Restoring {
    pub fn is_restored(&self) -> bool {
        self.readers.iter().all(|it| it.position >= it.end)
    }

    /// Lets the stores expire up to the times of a task that starts from the last commit.
    pub fn expire_as(&mut self, task: &Task) {
        for reader in &mut self.readers {
            reader.expiry.time_max = task.expiry_time(reader.store).unwrap_or(TimestampMs::NONE);
        }
    }

    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.readers.iter().map(|it| &it.at)
    }
}

impl Reader {
    pub fn new(store: StoreId, at: TopicPartition, position: Offset, end: Offset) -> Reader {
        Reader {
            store,
            at,
            position,
            end,
            expiry: Expiry {
                time: TimestampMs::NONE,
                time_max: TimestampMs::NONE,
                cursor: Bytes::new(),
            },
        }
    }
}

impl<E: Env> Instance<E> {
    /// Returns whether a store has advanced.
    pub(super) async fn restore(&mut self) -> Result<bool> {
        let (mut batch, mut has_advanced) = (Vec::new(), false);
        for (role, restoring) in &mut self.restoring {
            for reader in &mut restoring.readers {
                let fetched = self.changelogs.take(&reader.at);
                if fetched.position == reader.position {
                    continue;
                }
                let count = fetched.records.len() as u64;
                if count > 0 {
                    let (plan, store, mut expiry) =
                        (self.plan.clone(), reader.store, reader.expiry.clone());
                    let view = View::new(&self.local, &restoring.spaces);
                    let may_skip = self.options.skips_global_rows;
                    let convert = move || {
                        let (store, records) = (&plan.stores()[store.0], fetched.records);
                        let writes = writes_of(store, &view, records, &mut expiry, may_skip)?;
                        Ok((writes, expiry))
                    };
                    let ((writes, unreadable), expiry) =
                        blocking(&self.env, "restoring", convert).await?;
                    self.handle.status().metrics.unreadable_global_records += unreadable;
                    batch.extend(writes);
                    reader.expiry = expiry;
                }
                self.handle.status().metrics.restored += count;
                (reader.position, has_advanced) = (fetched.position, true);
                let key = store_key(&self.plan.stores()[reader.store.0], *role);
                let positions = &mut self.catalog.edit(&key).positions;
                positions.insert(reader.at.partition, reader.position.0);
            }
        }
        if has_advanced {
            // Two partitions of a global topic can have the same key.
            normalize(&mut batch);
            self.store(batch).await?;
        }
        Ok(has_advanced)
    }
}

/// Also returns how many records of a global topic it has skipped.
fn writes_of(
    store: &StoreSpec,
    view: &View,
    records: Vec<ConsumerRecord>,
    expiry: &mut Expiry,
    may_skip: bool,
) -> std::result::Result<(Vec<Write>, u64), TaskError> {
    let (mut changes, mut unreadable) = (Vec::with_capacity(records.len()), 0);
    let time = expiry.time.min(expiry.time_max);
    if time != TimestampMs::NONE {
        let (cursor, limit) = (&mut expiry.cursor, 2 * records.len());
        (store.expire(view, time, cursor, limit, &mut changes)).map_err(TaskError::State)?;
    }
    for record in records {
        match store.restore(&record, &mut changes) {
            Err(error @ TaskError::Record { .. }) if may_skip => {
                tracing::warn!(%error, "a global table skips a record");
                unreadable += 1;
            }
            Err(TaskError::Record {
                at,
                offset,
                operator,
                why,
            }) => {
                let why = format!(
                    "{why}. Correct the format of the global table, or call `skip_unreadable_global_rows`"
                );
                return Err(TaskError::Record {
                    at,
                    offset,
                    operator,
                    why,
                });
            }
            restored => restored?,
        }
        expiry.time = expiry.time.max(record.timestamp);
    }
    let writes = changes.into_iter().map(|change| view.write(change));
    let writes: std::result::Result<Vec<Write>, _> = writes.collect();
    let mut writes = writes.map_err(TaskError::State)?;
    normalize(&mut writes);
    Ok((writes, unreadable))
}
