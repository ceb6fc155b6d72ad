//! Turns the records of a topic into those of a sink, without losing what their events say.

use std::collections::BTreeMap;

use crate::pipeline::{Failure, Pipeline};
use crate::{Begin, ConsumerRecord, Event, EventKind, Record, TopicPartition, Value};

/// The state of one instance of a sink.
#[derive(Default)]
pub(super) struct Events {
    /// The last delete of each partition, until the next record.
    deletes: BTreeMap<TopicPartition, Delete>,
    /// The beginnings whose records were left out. The next record of the partition gets them.
    begins: BTreeMap<TopicPartition, Begin>,
}

struct Delete {
    source: Value,
    is_delivered: bool,
}

impl Events {
    /// `None` if a transform drops the record.
    pub async fn read(
        &mut self,
        pipeline: &mut Pipeline,
        original: &ConsumerRecord,
    ) -> Result<Option<(Record, Event)>, Failure> {
        let at = &original.at;
        let (delete, begin) = (self.deletes.remove(at), self.begins.remove(at));
        let decoded = pipeline.decode(original).await;
        let mut event = match &decoded {
            Ok(record) => Event::of(record, original),
            Err(_) => Event::of(&Record::default(), original),
        };
        event.begin = event.begin.max(begin);
        let is_delete = event.kind == EventKind::Delete;
        if let Some(delete) = delete.filter(|_| original.value.is_none()) {
            event.source = delete.source;
            event.kind = match delete.is_delivered {
                true => EventKind::Echo,
                false => EventKind::Delete,
            };
        }
        let record = decoded.and_then(|record| {
            if !event.is_truncation() {
                return pipeline.transform(record);
            }
            match pipeline.transform(record.clone()) {
                Ok(Some(whole)) if Event::of(&whole, original).is_truncation() => Ok(Some(whole)),
                _ => {
                    event.kind = EventKind::BareTruncation;
                    route(pipeline, record)
                }
            }
        });
        let is_delivered = matches!(record, Ok(Some(_)));
        if is_delete {
            let source = event.source.clone();
            (self.deletes).insert(
                at.clone(),
                Delete {
                    source,
                    is_delivered,
                },
            );
        }
        if let Some(begin) = event.begin.filter(|_| !is_delivered) {
            self.begins.insert(at.clone(), begin);
        }
        Ok(record?.map(|it| (it, event)))
    }

    /// Reads the record before the sink's start, to know whether a tombstone at the start belongs to a delete.
    pub async fn look_back(&mut self, pipeline: &mut Pipeline, original: &ConsumerRecord) {
        // The task that has got this record has dealt with its error.
        let _ = self.read(pipeline, original).await;
        self.begins.remove(&original.at);
    }
}

/// Applies the transforms that choose a record's topic, or drop it. The others need a row.
fn route(pipeline: &mut Pipeline, mut record: Record) -> Result<Option<Record>, Failure> {
    for step in 0..pipeline.steps.len() {
        let class = pipeline.steps[step].transform.class;
        if class.ends_with("Router") || class.ends_with(".Filter") {
            match pipeline.apply(step, record)? {
                Some(changed) => record = changed,
                None => return Ok(None),
            }
        }
    }
    Ok(Some(record))
}
