//! The task: it fills a [`Range`] for each partition, and finishes those that are old or large.

use std::collections::{BTreeMap, BTreeSet};

use connect::{
    Assignment, Commits, Connector, Context, Data, Delivery, Description, Env, Error, Flush, Gap,
    GapCause, Mistakes, Offset, Position, Result, Settings, Sink, SinkContext, SinkRecord, Str,
    TopicPartition, Trouble,
};
use env::{Clock, Entropy, Spawner};
use futures_util::{TryStreamExt, stream};
use rand_core::Rng;

use crate::changes::{self, Changes, Row};
use crate::format::{Content, Shapes};
use crate::range::{Announcement, Range};
use crate::settings::{self, Options};
use crate::sides::Sides;
use crate::store::Store;

const UPLOADS_AT_ONCE: usize = 8;
/// The task does not poll while it uploads, so a range must not take minutes.
const FILES_PER_RANGE_MAX: usize = 1000;

/// Writes records as files to a bucket or a folder, exactly once.
pub struct ObjectSink<E: Env> {
    context: SinkContext<E>,
    options: Options,
    store: Store<E>,
    changes: Changes,
    shapes: Shapes,
    sides: Sides,
    salts: Box<dyn Rng + Send>,
    partitions: BTreeMap<TopicPartition, Partition>,
    /// The topics that have several partitions.
    divided: BTreeSet<Str>,
    /// The sum over all ranges.
    bytes: usize,
}

#[derive(Default)]
struct Partition {
    committed: Option<Offset>,
    /// The offset behind all that the task has taken or skipped.
    end: Option<Offset>,
    range: Option<Range>,
}

impl<E: Env> Connector<E> for ObjectSink<E> {
    fn describe() -> Description {
        Description::new("ObjectSink", settings::definition())
            .dialect(crate::s3_sink::description())
    }

    fn check(settings: &Settings) -> Mistakes {
        settings::check(settings)
    }

    async fn validate(context: &Context<E>) -> Mistakes {
        match Store::open(context) {
            Ok(store) => store.validate().await,
            Err(mistakes) => mistakes,
        }
    }
}

impl<E: Env> Sink<E> for ObjectSink<E> {
    const COMMITS: Commits = Commits::BySink;

    async fn open(context: SinkContext<E>, assignment: &mut Assignment) -> Result<Self> {
        let store = Store::open(&context).map_err(Error::fatal)?;
        let now = context.env().clock().mono();
        let mut partitions = BTreeMap::new();
        for at in Vec::from_iter(assignment.partitions().cloned()) {
            let position = assignment.committed(&at).cloned();
            let committed = position.as_ref().map(|it| it.offset);
            let mut range = None;
            if let Some((start, announcement)) =
                committed.zip(position.as_ref().and_then(Announcement::of))
            {
                // Other settings would give the files other names, so a whole range is not written again.
                if has_all(&store, &announcement.keys).await? {
                    assignment.resume_at(&at, Offset(announcement.end));
                } else {
                    range = Some(Range::announced(start, &announcement, now));
                }
            }
            let end = assignment.start(&at);
            partitions.insert(
                at,
                Partition {
                    committed,
                    end,
                    range,
                },
            );
        }
        let options = Options::new(context.settings()).map_err(Error::fatal)?;
        let salts = context.env().entropy().stream("connect-objects", now.0);
        if options.marks_truncations {
            assignment.take_truncations();
        }
        let is_divided = |topic: &Str| assignment.topic(topic).is_some_and(|it| it.partitions > 1);
        let topics = assignment.partitions().map(|at| at.topic.clone());
        Ok(ObjectSink {
            divided: topics.filter(is_divided).collect(),
            changes: Changes::default(),
            sides: Sides::new(&options.sides),
            shapes: Shapes::new(options.format.clone(), &options.metadata),
            salts: Box::new(salts),
            context,
            options,
            store,
            partitions,
            bytes: 0,
        })
    }

    async fn put(&mut self, delivery: Delivery) -> Result<()> {
        for record in &delivery.records {
            self.take(record).await?;
        }
        for (at, end) in delivery.ends {
            self.partition(&at).end = Some(end);
        }
        Ok(())
    }

    async fn flush(&mut self, reason: Flush) -> Result<()> {
        let due = self.due(reason);
        self.finish(&due).await?;
        let ranges = self.partitions.values().filter_map(|it| it.range.as_ref());
        (self.context).report("buffered_records", ranges.map(|it| it.records as i64).sum());
        self.context.report("buffered_bytes", self.bytes as i64);
        Ok(())
    }

    /// Readers take the row with the highest offset for the newest, so offsets must not come twice.
    async fn missed(&mut self, gap: &Gap) -> Result<()> {
        match gap.cause {
            GapCause::Replaced | GapCause::Rewound => Err(gap.stop(
                "New files could have lower offsets than older ones, so give the sink a new location. Then",
            )),
            _ => gap.stop_at_loss(),
        }
    }
}

impl<E: Env> ObjectSink<E> {
    fn partition(&mut self, at: &TopicPartition) -> &mut Partition {
        self.partitions
            .get_mut(at)
            .expect("the worker delivers only assigned partitions")
    }

    async fn take(&mut self, record: &SinkRecord) -> Result<()> {
        let (at, offset) = (&record.original.at, record.original.offset);
        let partition = self.partition(at);
        let announced_end = partition.range.as_ref().and_then(|it| it.announced_end);
        if announced_end.is_some_and(|end| offset >= end) {
            self.finish(std::slice::from_ref(at)).await?;
        }
        if self.has_moved_on(&self.partitions[at]) {
            self.finish(std::slice::from_ref(at)).await?;
        }
        if let Err(why) = self.add(record) {
            self.context.reject(record, why).await?;
        }
        let records_max = self.options.records_max;
        let partition = self.partition(at);
        partition.end = Some(offset.plus(1));
        let is_full =
            |it: &Range| it.records >= records_max || it.file_count() >= FILES_PER_RANGE_MAX;
        if partition.open_range().is_some_and(is_full) {
            self.finish(std::slice::from_ref(at)).await?;
        }
        while self.bytes >= self.options.bytes_max
            && let Some(largest) = self.largest()
        {
            self.finish(&[largest]).await?;
        }
        Ok(())
    }

    fn add(&mut self, record: &SinkRecord) -> Result<()> {
        let with_value = |value: Data| {
            let mut changed = record.clone();
            changed.record.value = value;
            changed
        };
        let topic = &record.original.at.topic;
        if changes::removes_earlier_rows(record) && self.divided.contains(topic) {
            let cause = "Its table was truncated or has started anew, and it has several partitions. So the files do not \
                         say which rows of the other partitions are gone.";
            let remedy = "To query current rows, let the source fill a topic with one partition, and use a new location.";
            (self.context).raise(
                format!("truncation of {topic}"),
                Trouble::loss(topic, cause, remedy),
            );
        }
        if self.options.marks_truncations
            && let Some(value) = changes::truncation(record)
        {
            self.add_row(&with_value(value))?;
        }
        match self.changes.row(record, &self.options)? {
            Row::Skipped => Ok(()),
            Row::Unchanged => self.add_row(record),
            Row::Other(value) => self.add_row(&with_value(value)),
        }
    }

    fn add_row(&mut self, record: &SinkRecord) -> Result<()> {
        let has_value = !self.options.folders.is_tombstone(&record.record);
        let shape = has_value.then(|| self.shapes.of(record)).transpose()?;
        let sides = self.sides.of(record)?;
        let partition = self
            .partitions
            .get_mut(&record.original.at)
            .expect("it is assigned");
        let range = partition.range.get_or_insert_with(|| {
            let clock = self.context.env().clock();
            Range::new(
                record.original.offset,
                self.salts.next_u64(),
                clock.mono(),
                clock.wall().0,
            )
        });
        let folder = self.options.folders.of(record, range.opened_ms)?;
        let before = range.bytes;
        range.add(folder, shape.as_ref(), record, &sides)?;
        self.bytes += range.bytes - before;
        Ok(())
    }

    fn due(&self, reason: Flush) -> Vec<TopicPartition> {
        let (now, interval) = (self.context.env().clock().mono(), self.options.interval);
        let is_due = |partition: &Partition| match &partition.range {
            None => partition.end != partition.committed,
            Some(range) if range.announced_end.is_some() => partition.end >= range.announced_end,
            Some(range) => {
                reason == Flush::Closing
                    || now.since(range.opened) >= interval
                    || self.has_moved_on(partition)
            }
        };
        let due = self.partitions.iter().filter(|(_, it)| is_due(it));
        due.map(|(at, _)| at.clone()).collect()
    }

    fn has_moved_on(&self, partition: &Partition) -> bool {
        let now_ms = || self.context.env().clock().wall().0;
        (partition.open_range())
            .is_some_and(|it| self.options.folders.has_moved_on(it.opened_ms, now_ms))
    }

    fn largest(&self) -> Option<TopicPartition> {
        let sizes =
            (self.partitions.iter()).filter_map(|(at, it)| Some((it.open_range()?.bytes, at)));
        sizes.max().map(|(_, at)| at.clone())
    }

    /// Announces the ranges of these partitions, uploads their files, and commits their ends.
    async fn finish(&mut self, partitions: &[TopicPartition]) -> Result<()> {
        let (mut announcements, mut files, mut ends) = (Vec::new(), Vec::new(), Vec::new());
        for at in partitions {
            let partition = self.partitions.get_mut(at).expect("it is assigned");
            let range = partition.range.take();
            let Some(end) = range
                .as_ref()
                .and_then(|it| it.announced_end)
                .or(partition.end)
            else {
                continue;
            };
            if let Some(range) = range.filter(|it| it.records > 0) {
                self.bytes -= range.bytes;
                let (announcement, more) = range.close(at, end, &self.options);
                more.iter()
                    .for_each(|(key, content)| warn_of_losses(&self.context, at, key, content));
                announcements.push((at.clone(), announcement));
                files.extend(more);
            }
            partition.committed = Some(end);
            ends.push((
                at.clone(),
                Position {
                    offset: end,
                    metadata: Str::new(),
                },
            ));
        }
        if !announcements.is_empty() {
            self.context.commit(announcements).await?;
        }
        upload(self.context.env().clone(), self.store.clone(), files).await?;
        if !ends.is_empty() {
            self.context.commit(ends).await?;
        }
        Ok(())
    }
}

impl Partition {
    /// The range, if this task may choose its end.
    fn open_range(&self) -> Option<&Range> {
        self.range.as_ref().filter(|it| it.announced_end.is_none())
    }
}

fn warn_of_losses<E: Env>(context: &Context<E>, at: &TopicPartition, key: &str, content: &Content) {
    if let Content::Columns { table, .. } = content
        && let Some(column) = table.clamped_column()
    {
        let cause = format!(
            "The column {column} has a time beyond Parquet's last year, 294247. The file {key} has infinity in its place."
        );
        let remedy = "Correct the value, or use the format jsonl.";
        context.raise(
            format!("times of {}", at.topic),
            Trouble::loss(&at.topic, cause, remedy),
        );
    }
}

async fn has_all<E: Env>(store: &Store<E>, keys: &[String]) -> Result<bool> {
    for key in keys {
        if !store.is_known_to_have(key).await? {
            return Ok(false);
        }
    }
    Ok(!keys.is_empty())
}

async fn upload<E: Env>(env: E, store: Store<E>, files: Vec<(String, Content)>) -> Result<()> {
    let uploads = stream::iter(files.into_iter().map(Ok));
    let upload = move |(key, content): (String, Content)| {
        let (env, store) = (env.clone(), store.clone());
        async move {
            let bytes = env
                .spawner()
                .offload("connect-objects", || content.finish())
                .await?;
            store.put(&key, bytes).await
        }
    };
    uploads
        .try_for_each_concurrent(UPLOADS_AT_ONCE, upload)
        .await
}
