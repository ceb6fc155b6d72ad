//! Names the subject of a check, so that a failure can show the history of that subject.
//!
//! ```text
//! let _about = about::record(at, offset);
//! judge.check("R10", is_kept, || format!("offset {offset} is gone"));
//! ```
//!
//! A violation is about every subject whose guard is alive, the innermost first. A guard can also
//! be made inside the closure with the detail. That is the place for it in an `async` function,
//! because a guard must not live across an `await`. Only the run that repeats a failure keeps subjects.

use std::marker::PhantomData;

use types::{BrokerId, TopicPartition};

use crate::history::METADATA;
use crate::recording::{enter_subject, leave_subject};

/// What a violation is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Record(Log, i64),
    Partition(Log),
    Topic(String),
    Group(String),
    Transaction(String),
    Producer(i64),
    Object(String),
    User(String),
    Node(BrokerId),
    Client(String),
}

/// A partition, as a check knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Log {
    Id(TopicPartition),
    /// Such as `orders-0`.
    Name(String),
}

impl From<TopicPartition> for Log {
    fn from(at: TopicPartition) -> Log {
        Log::Id(at)
    }
}

impl From<&str> for Log {
    fn from(name: &str) -> Log {
        Log::Name(name.to_owned())
    }
}

impl From<(&str, i32)> for Log {
    fn from((topic, index): (&str, i32)) -> Log {
        Log::Name(format!("{topic}-{index}"))
    }
}

impl From<&client::TopicPartition> for Log {
    fn from(at: &client::TopicPartition) -> Log {
        (at.topic.as_str(), at.partition).into()
    }
}

/// Keeps a subject until it is dropped.
#[must_use = "the subject ends with its guard"]
pub(crate) struct Guard {
    is_entered: bool,
    /// A task that holds it across an `await` is not `Send`, and does not compile.
    _local: PhantomData<*const ()>,
}

impl Drop for Guard {
    fn drop(&mut self) {
        if self.is_entered {
            leave_subject();
        }
    }
}

fn enter(subject: impl FnOnce() -> Subject) -> Guard {
    Guard {
        is_entered: enter_subject(subject),
        _local: PhantomData,
    }
}

/// The record at an offset.
pub(crate) fn record(at: impl Into<Log>, offset: i64) -> Guard {
    enter(|| Subject::Record(at.into(), offset))
}

pub(crate) fn partition(at: impl Into<Log>) -> Guard {
    enter(|| Subject::Partition(at.into()))
}

/// The partition in whose directory a file is.
pub(crate) fn partition_of_file(path: &std::path::Path) -> Option<Guard> {
    Some(partition(path.parent()?.file_name()?.to_str()?))
}

/// The metadata quorum and its log.
pub(crate) fn quorum() -> Guard {
    partition(METADATA)
}

pub(crate) fn topic(name: &str) -> Guard {
    enter(|| Subject::Topic(name.to_owned()))
}

/// A group of any kind.
pub(crate) fn group(id: &str) -> Guard {
    enter(|| Subject::Group(id.to_owned()))
}

/// The transactions of a transactional id.
pub(crate) fn transaction(id: &str) -> Guard {
    enter(|| Subject::Transaction(id.to_owned()))
}

/// The batches and transactions of a producer id.
pub(crate) fn producer(id: i64) -> Guard {
    enter(|| Subject::Producer(id))
}

/// An object in the bucket.
pub(crate) fn object(key: &str) -> Guard {
    enter(|| Subject::Object(key.to_owned()))
}

/// The password and the permissions of a user.
pub(crate) fn user(name: &str) -> Guard {
    enter(|| Subject::User(name.to_owned()))
}

pub(crate) fn node(id: BrokerId) -> Guard {
    enter(|| Subject::Node(id))
}

/// Whatever the last requests of a client were about.
pub(crate) fn client(name: &str) -> Guard {
    enter(|| Subject::Client(name.to_owned()))
}
