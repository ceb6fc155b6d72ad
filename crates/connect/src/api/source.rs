//! Connectors that read another system.

use std::collections::BTreeMap;

use env::Env;

use crate::{Config, Connector, Context, Error, Json, Record, Result};

/// A task that reads another system.
///
/// The worker commits the records and the offsets of each [`Batch`] in one transaction. So each record
/// is written exactly once, if `open` resumes right behind the offsets that it gets.
///
/// After any error the task is dropped. If the error is retriable, a new task is opened after a pause.
/// So a task never has to repair its own state. The worker drops a running call only with the task.
pub trait Source<E: Env>: Connector<E> {
    /// Whether `open` resumes from offsets. If not, `exactly.once.support=required` is refused.
    const RESUMES: bool = true;

    /// Whether the connector names its topics after what it reads, so that a second writer is a mistake. The status
    /// then shows each such topic that another source has written to.
    const OWNS_TOPICS: bool = false;

    /// Whether a connector with this configuration serves [`Context::snapshot_requests`] for the topics that it writes.
    /// Its variables are not replaced, and its secrets can be encrypted.
    fn repeats_snapshots(_config: &Config) -> bool {
        false
    }

    /// Starts a task. `offsets` are the committed ones of all tasks of the connector. No earlier task can
    /// commit any more, but it may still be connected to the other system.
    fn open(context: Context<E>, offsets: &Offsets) -> impl Future<Output = Result<Self>> + Send;

    /// The next records: up to some thousands, or about a megabyte. If there are none, it waits, but
    /// returns an empty batch after about a second, so that `committed` and `close` can run.
    fn poll(&mut self) -> impl Future<Output = Result<Batch>> + Send;

    /// Tells the task that `offsets` are committed, so that the other system can forget what is before them.
    /// One call can stand for several batches. A crash can prevent the call.
    fn committed(&mut self, _offsets: &Offsets) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Ends the task in an orderly way. It is not called after an error or a crash.
    fn close(self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Checks offsets that a user wants to set while the connector is stopped. A null removes an offset.
    /// An error refuses the request.
    fn alter_offsets(
        _context: &Context<E>,
        _offsets: &Offsets,
    ) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }
}

/// Records, and the offsets from which a task would resume behind the last of them. It is committed as a
/// whole or not at all. A batch can also have only offsets.
#[derive(Clone, Debug, Default, PartialEq)]
#[must_use]
#[non_exhaustive]
pub struct Batch {
    /// The records, in order.
    pub records: Vec<Record>,
    /// See [`Batch::reject`].
    pub rejected: Vec<(Record, Error)>,
    /// The offsets that have changed.
    pub offsets: Offsets,
}

impl Batch {
    /// Records from one `partition` of the other system, and the `offset` behind them. See [`Offsets`].
    pub fn new(records: Vec<Record>, partition: Json, offset: Json) -> Batch {
        Batch::without_offset(records).and_offset(partition, offset)
    }

    /// Records that a task cannot resume behind. A crash can lose or repeat them.
    pub fn without_offset(records: Vec<Record>) -> Batch {
        Batch {
            records,
            ..Batch::default()
        }
    }

    /// Adds the offset of a further partition.
    pub fn and_offset(mut self, partition: Json, offset: Json) -> Batch {
        self.offsets.set(partition, offset);
        self
    }

    /// Adds input that the task cannot make sense of, with its raw bytes or text as the key and the value of
    /// `record`. It becomes a dead letter, or fails the task before any of this batch is committed.
    pub fn reject(&mut self, record: Record, why: impl std::fmt::Display) {
        self.rejected.push((record, Error::bad_record(why)));
    }
}

/// Positions in another system. A partition names a part of it, such as `{"filename": "a.txt"}`. An offset is
/// a position in that part, such as `{"position": 17}`. Both are JSON objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Offsets(BTreeMap<String, (Json, Json)>);

impl Offsets {
    /// The offset of a partition. The order of the partition's fields does not matter.
    #[must_use]
    pub fn get(&self, partition: &Json) -> Option<&Json> {
        let (_, offset) = self.0.get(&key(partition.clone()).0)?;
        Some(offset)
    }

    /// Sets the offset of a partition.
    pub fn set(&mut self, partition: Json, offset: Json) {
        let (key, partition) = key(partition);
        self.0.insert(key, (partition, offset));
    }

    /// Removes the offset of a partition.
    pub fn remove(&mut self, partition: &Json) {
        self.0.remove(&key(partition.clone()).0);
    }

    /// Sets all offsets that `later` has.
    pub fn merge(&mut self, later: Offsets) {
        self.0.extend(later.0);
    }

    /// The partitions with their offsets.
    pub fn iter(&self) -> impl Iterator<Item = (&Json, &Json)> {
        self.0
            .values()
            .map(|(partition, offset)| (partition, offset))
    }

    /// Whether there is no offset.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

fn key(mut partition: Json) -> (String, Json) {
    partition.sort_all_objects();
    (partition.to_string(), partition)
}
