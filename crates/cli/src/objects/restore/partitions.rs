//! Gives each partition of a restored cluster its log, and counts what it has.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use metadata::names::SCHEMAS_TOPIC;
use metadata::{Image, TopicImage};
use records::BatchHeader;
use storage::format::producer_snapshot;
use tier::TierError;
use tier::format::Extent;
use tier::restore::logs::{Item, Logs};
use tier::restore::retention::Stock;
use types::{TopicPartition, Wall};

use super::directory::LogWriter;
use super::schema_ids;
use super::unproven::Files;
use crate::objects::verify::Problem;

pub(super) enum Stop {
    Bucket(TierError),
    Disk(io::Error),
}

impl From<TierError> for Stop {
    fn from(error: TierError) -> Stop {
        Stop::Bucket(error)
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Stop {
        Stop::Disk(error)
    }
}

/// What a topic has, in its chunks and its logs.
#[derive(Default)]
pub(super) struct Content {
    pub offsets: i64,
    pub bytes: u64,
    pub max_timestamp: Option<i64>,
    pub partitions: Vec<Stock>,
}

pub(super) struct Partitions<'a> {
    pub logs: Logs<'a>,
    /// `None` in a dry run.
    pub log_dir: Option<&'a Path>,
    pub chunks: BTreeMap<TopicPartition, Vec<Extent>>,
    pub unproven: Files<'a>,
    pub problems: Vec<Problem>,
    pub now: Wall,
}

impl Partitions<'_> {
    pub async fn restore(&mut self, image: &Image, topic: &TopicImage) -> Result<Content, Stop> {
        let mut content = Content::default();
        for (index, registration) in topic.partitions.iter() {
            let (id, mut stock) = (topic.id_of(*index), Stock::default());
            let head = image.head(id);
            if let Some(head) = head.filter(|it| it.has_records()) {
                content.add(head.end.0 - head.start.0, head.bytes, head.max_timestamp.0);
            }
            for chunk in self.chunks.remove(&id).unwrap_or_default() {
                stock.add(chunk.newest, chunk.bytes);
            }
            let (mut writer, mut tail) = (None, Content::default());
            let (mut oldest, mut last) = (None::<i64>, None);
            let take = |item| -> Result<(), Stop> {
                match item {
                    Item::Start(start, rows) => {
                        let producers =
                            (!rows.is_empty()).then(|| producer_snapshot::encode(rows.into_iter()));
                        let create = |dir| {
                            LogWriter::create(dir, (topic, *index), start, producers.as_deref())
                        };
                        writer = self.log_dir.map(create).transpose()?;
                    }
                    Item::Batch(batch) => {
                        let header = batch.header();
                        last = Some(*header);
                        if header.records_count > 0 {
                            let start = head.map_or(0, |it| it.start.0);
                            let offsets = offsets_from(header, start);
                            tail.add(offsets, header.total_size() as u64, header.max_timestamp.0);
                            oldest = oldest.or(tail.max_timestamp);
                        }
                        writer.iter_mut().try_for_each(|it| it.append(&batch))?;
                    }
                    Item::Unproven(it) => self.unproven.add(Some((&topic.name, *index)), &it)?,
                    Item::Lost(_, error) if error.is_archived() => return Err(error.into()),
                    Item::Lost(offsets, error) => self.problems.push(Problem {
                        topic: topic.name.to_string(),
                        partition: *index,
                        start: offsets.start.0,
                        end: offsets.end.0,
                        what: error.to_string(),
                    }),
                }
                Ok(())
            };
            self.logs.read(id, registration, take).await?;
            // A link writes the log of its copy.
            if topic.name == SCHEMAS_TOPIC
                && registration.copy().is_none()
                && let (Some(writer), Some(last)) = (&mut writer, &last)
                && let Some(batch) = schema_ids::reservation(&self.logs, last, self.now)
            {
                writer.append(&batch)?;
            }
            writer.map(LogWriter::finish).transpose()?;
            if let Some(oldest) = oldest {
                stock.add(Wall(oldest), tail.bytes);
            }
            content.add(tail.offsets, tail.bytes, tail.max_timestamp.unwrap_or(-1));
            content.partitions.push(stock);
        }
        Ok(content)
    }

    /// Call it after [`Partitions::restore`] for all topics.
    pub async fn finish(&mut self) -> Result<(), Stop> {
        let files = &mut self.unproven;
        let read = self.logs.read_undecided(|owner, it| {
            let owner = owner.map(|(topic, id)| (topic, id.partition.0));
            files.add(owner, &it).map_err(Stop::Disk)
        });
        read.await?;
        Ok(files.finish()?)
    }
}

impl Content {
    fn add(&mut self, offsets: i64, bytes: u64, max_timestamp: i64) {
        (self.offsets, self.bytes) = (self.offsets + offsets, self.bytes + bytes);
        self.max_timestamp = self
            .max_timestamp
            .max((max_timestamp >= 0).then_some(max_timestamp));
    }
}

/// The records of a batch that are not deleted.
fn offsets_from(header: &BatchHeader, start: i64) -> i64 {
    i64::from(header.records_count).min(header.next_offset().0 - start)
}
