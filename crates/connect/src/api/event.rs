//! What a record says about a row or a table. The worker notes it before the transforms, which can remove it.

use crate::{ConsumerRecord, Record, Value};

/// The source puts it on the event with which a snapshot of a whole table begins.
const BEGIN_HEADER: &str = "__ottla.begin";
/// It marks the insert that stands for an update of a key.
const OLD_KEY_HEADER: &str = "__debezium.oldkey";
/// The source puts it on an update in which a text only looks like a placeholder.
const WHOLE_HEADER: &str = "__ottla.whole";

/// The change event that a record was in its topic. The default is that of any other record.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Event {
    /// What has happened.
    pub kind: EventKind,
    /// The field `source` of the envelope, or a null.
    pub source: Value,
    /// Each row that the table has arrives whole with this record or a later one, unless it is deleted.
    pub begin: Option<Begin>,
    /// No value of the row is a placeholder for one that an update has left out.
    pub is_whole: bool,
}

/// The operation of an [`Event`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EventKind {
    /// The record is no change event.
    #[default]
    Plain,
    /// A row of a snapshot.
    Read,
    /// A new row.
    Insert,
    /// A changed row.
    Update,
    /// A deleted row.
    Delete,
    /// The tombstone behind a delete that the sink has got.
    Echo,
    /// The table is empty.
    Truncation,
    /// A truncation that a transform would have dropped or spoilt, because it has no row. The value is still the envelope.
    /// See [`Assignment::take_truncations`](crate::Assignment::take_truncations).
    BareTruncation,
}

/// Why a snapshot begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Begin {
    /// The topic's earlier records are right.
    Again,
    /// The topic's earlier records, if it has any, can have rows that the table lacks.
    First,
}

impl Event {
    /// The event of a `record` that the converters have made of `original`, and no transform has changed.
    #[must_use]
    pub fn of(record: &Record, original: &ConsumerRecord) -> Event {
        let header = |name: &str| original.headers.iter().rfind(|it| it.key == name);
        // A converter can have wrapped the word in JSON.
        let begin = header(BEGIN_HEADER).map(|it| {
            let text = it.value.as_deref().unwrap_or_default();
            match text.windows(5).any(|word| word == b"first") {
                true => Begin::First,
                false => Begin::Again,
            }
        });
        let (kind, source) = envelope(&record.value.value).unwrap_or_default();
        let is_whole = kind == EventKind::Read
            || header(WHOLE_HEADER).is_some()
            || kind == EventKind::Insert && header(OLD_KEY_HEADER).is_none();
        Event {
            kind,
            source,
            begin,
            is_whole,
        }
    }

    /// Whether the table is empty.
    #[must_use]
    pub fn is_truncation(&self) -> bool {
        matches!(self.kind, EventKind::Truncation | EventKind::BareTruncation)
    }
}

fn envelope(value: &Value) -> Option<(EventKind, Value)> {
    let kind = match value.field("op")?.as_str()? {
        "r" => EventKind::Read,
        "c" => EventKind::Insert,
        "u" => EventKind::Update,
        "d" => EventKind::Delete,
        "t" => EventKind::Truncation,
        _ => return None,
    };
    value.field("before").and(value.field("after"))?;
    Some((kind, value.field("source")?.clone()))
}
