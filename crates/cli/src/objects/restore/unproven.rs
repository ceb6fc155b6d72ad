//! The files with the records whose acceptance or commit the bucket cannot prove. `ottla produce -f json` reads them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use admin::formats::json;
use admin::output::{command, counted, tell};
use client::{ConsumerRecord, TopicPartition};
use tier::restore::Unproven;

use super::directory::sync;

/// A node has accepted each of these batches within its own limit.
pub(super) const DECOMPRESSED_BYTES_MAX: usize = i32::MAX as usize;

/// Each has its own file, because each needs another decision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Writes,
    Transactions,
    WithoutTopic,
}

pub(super) struct Files<'a> {
    /// `None` in a dry run.
    dir: Option<&'a Path>,
    files: BTreeMap<Kind, BufWriter<File>>,
    counts: BTreeMap<Kind, i64>,
    /// The numbers of records by the names of their topics.
    pub by_topic: BTreeMap<String, i64>,
    /// Records in damaged batches.
    pub unreadable: i64,
}

impl<'a> Files<'a> {
    pub fn new(dir: Option<&'a Path>) -> Files<'a> {
        Files {
            dir,
            files: BTreeMap::new(),
            counts: BTreeMap::new(),
            by_topic: BTreeMap::new(),
            unreadable: 0,
        }
    }

    /// `owner` is the topic and the partition, if they are known.
    pub fn add(&mut self, owner: Option<(&str, i32)>, unproven: &Unproven) -> io::Result<()> {
        let (batch, header) = (&unproven.batch, unproven.batch.header());
        let records = (batch.verify_crc()).and_then(|()| {
            batch
                .records(DECOMPRESSED_BYTES_MAX)?
                .collect::<Result<Vec<_>, _>>()
        });
        let Ok(records) = records else {
            self.unreadable += i64::from(header.records_count);
            return Ok(());
        };
        let kind = match owner {
            None => Kind::WithoutTopic,
            Some(_) if header.attributes.is_transactional() => Kind::Transactions,
            Some(_) => Kind::Writes,
        };
        *self.counts.entry(kind).or_default() += records.len() as i64;
        if let Some((topic, _)) = owner {
            *self.by_topic.entry(topic.to_owned()).or_default() += records.len() as i64;
        }
        let Some(dir) = self.dir else { return Ok(()) };
        let file = match self.files.entry(kind) {
            Entry::Occupied(it) => it.into_mut(),
            Entry::Vacant(it) => {
                fs::create_dir_all(dir)?;
                it.insert(BufWriter::new(File::create_new(dir.join(kind.file()))?))
            }
        };
        let (topic, partition) = owner.unwrap_or_default();
        for record in records {
            let mut line = serde_json::to_value(json::of(&ConsumerRecord {
                at: TopicPartition::new(topic, partition),
                offset: record.offset,
                timestamp: record.timestamp,
                timestamp_type: header.attributes.timestamp_type(),
                leader_epoch: header.leader_epoch,
                key: record.key,
                value: record.value,
                headers: record.headers,
            }))?;
            let has_owner = owner.is_some();
            let fields = [
                ("offset", unproven.has_offsets),
                ("topic", has_owner),
                ("partition", has_owner),
            ];
            for (field, _) in fields.into_iter().filter(|(_, is_known)| !is_known) {
                line[field].take();
            }
            serde_json::to_writer(&mut *file, &line)?;
            file.write_all(b"\n")?;
        }
        Ok(())
    }

    pub fn finish(&mut self) -> io::Result<()> {
        self.files.values_mut().try_for_each(sync)
    }

    /// `dir` is where the files are, or would be.
    pub fn tell(&self, dir: &Path) {
        for (kind, count) in &self.counts {
            let (records, path) = (counted(*count, "record"), dir.join(kind.file()));
            let path = path.display();
            let produce = match kind {
                Kind::WithoutTopic => command!("ottla produce TOPIC -f json --file {}", path),
                _ => command!("ottla produce -f json --file {}", path),
            };
            let (why, next) = kind.advice();
            let place = match self.dir {
                Some(_) => "has",
                None => "would have",
            };
            tell!(
                "warning: {why}; {path} {place} {records} that no topic gets\nnext: {next} {produce}"
            );
        }
        if self.unreadable > 0 {
            let records = counted(self.unreadable, "uploaded record");
            tell!(
                "warning: {records} without a receipt cannot be read, because their objects are damaged"
            );
        }
    }
}

impl Kind {
    fn file(self) -> &'static str {
        match self {
            Kind::Writes => "unproven-writes.jsonl",
            Kind::Transactions => "unproven-transactions.jsonl",
            Kind::WithoutTopic => "unproven-without-topic.jsonl",
        }
    }

    fn advice(self) -> (&'static str, &'static str) {
        match self {
            Kind::Writes => (
                "the bucket cannot prove that the last writes to diskless topics were accepted, although most such writes are",
                "to keep them, start the node, and before the producers start, run",
            ),
            Kind::Transactions => (
                "the bucket cannot prove that the last transactions were committed",
                "if their application does not repeat them, remove the aborted ones from that file, and run",
            ),
            Kind::WithoutTopic => (
                "some uploads of diskless topics do not name their topics, because an older version has written them or they are damaged",
                "chunks can have some of them; keep only the missing ones of one topic in that file, and run",
            ),
        }
    }
}
