//! Consecutive records of one partition, which are uploaded and committed together.
//!
//! A range has one file for each folder and schema. The name of a file depends only on these two and on the
//! [`Announcement`]. So a task that repeats a range overwrites its files, even if compaction has meanwhile
//! removed some records. Each new range draws a salt for its names, so it overwrites nothing, not even after
//! its topic was deleted and created again.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use connect::{Offset, Position, Result, SinkRecord, TopicPartition};
use env::Mono;
use serde::{Deserialize, Serialize};

use crate::format::{Content, Shape};
use crate::settings::Options;
use crate::sides::{Piece, Side};

/// The default of the brokers' `offset.metadata.max.bytes`.
const ANNOUNCEMENT_BYTES_MAX: usize = 4096;
/// What a file costs beside its content, so that many small ones count as memory.
const FILE_OVERHEAD_BYTES: usize = 1 << 10;
const TOPIC_BYTES_MAX: usize = 160;

pub(crate) struct Range {
    pub start: Offset,
    /// The end that an earlier task has announced. No other is allowed.
    pub announced_end: Option<Offset>,
    pub opened: Mono,
    /// The time of day at which the first task opened it.
    pub opened_ms: i64,
    pub records: u64,
    pub bytes: usize,
    salt: u64,
    /// By the folder, the fingerprint of the shapes, and the side.
    files: BTreeMap<(String, u64, Side), Content>,
}

/// The metadata of the offset at which an unfinished range starts.
#[derive(Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub end: i64,
    salt: u64,
    #[serde(default)]
    opened_ms: i64,
    /// All files. It is empty if they are too many.
    pub keys: Vec<String>,
}

impl Range {
    pub fn new(start: Offset, salt: u64, now: Mono, opened_ms: i64) -> Range {
        Range {
            start,
            announced_end: None,
            opened: now,
            opened_ms,
            records: 0,
            bytes: 0,
            salt,
            files: BTreeMap::new(),
        }
    }

    pub fn announced(start: Offset, announcement: &Announcement, now: Mono) -> Range {
        Range {
            announced_end: Some(Offset(announcement.end)),
            ..Range::new(start, announcement.salt, now, announcement.opened_ms)
        }
    }

    pub fn file_count(&self) -> usize {
        self.files.len()
    }

    /// Adds a record, whose value has no row without a `shape`. After an error, nothing has changed.
    pub fn add(
        &mut self,
        folder: String,
        shape: Option<&Shape>,
        record: &SinkRecord,
        sides: &[Piece],
    ) -> Result<()> {
        let mix = |all: u64, it: &Piece| all.rotate_left(21) ^ it.shape.fingerprint();
        let fingerprint = sides.iter().fold(shape.map_or(0, Shape::fingerprint), mix);
        let keys = Vec::from_iter(
            sides
                .iter()
                .map(|it| (folder.clone(), fingerprint, it.side)),
        );
        if let Some(shape) = shape {
            self.add_row((folder, fingerprint, Side::Values), shape, record)?;
        }
        for (key, piece) in keys.into_iter().zip(sides) {
            self.add_row(key, &piece.shape, &piece.record)?;
        }
        self.records += 1;
        Ok(())
    }

    fn add_row(
        &mut self,
        file: (String, u64, Side),
        shape: &Shape,
        record: &SinkRecord,
    ) -> Result<()> {
        match self.files.entry(file) {
            Entry::Occupied(mut entry) => {
                let before = entry.get().size();
                entry.get_mut().add(shape, record)?;
                self.bytes += entry.get().size() - before;
            }
            Entry::Vacant(entry) => {
                let mut content = shape.empty_content();
                content.add(shape, record)?;
                self.bytes += FILE_OVERHEAD_BYTES + entry.insert(content).size();
            }
        }
        Ok(())
    }

    /// The position that announces the range up to `end`, and the files by their keys.
    pub fn close(
        self,
        at: &TopicPartition,
        end: Offset,
        options: &Options,
    ) -> (Position, Vec<(String, Content)>) {
        // Spark and Athena skip files whose names start with a dot or an underscore.
        let topic = at
            .topic
            .get(..TOPIC_BYTES_MAX)
            .unwrap_or(&at.topic)
            .trim_start_matches(['.', '_']);
        let stem = format!("{topic}+{}+{:020}", at.partition, self.start.0);
        let named = |((folder, fingerprint, side), content): ((String, u64, Side), Content)| {
            let slash = if folder.is_empty() { "" } else { "/" };
            let own = options.sides.iter().find(|(it, _)| *it == side);
            let extension = own.map_or(&options.format, |(_, it)| it).extension();
            let (token, infix) = (self.salt ^ fingerprint, side.infix());
            (
                format!("{folder}{slash}{stem}+{token:016x}{infix}.{extension}"),
                content,
            )
        };
        let files: Vec<_> = self.files.into_iter().map(named).collect();
        let text = |keys| {
            let announcement = Announcement {
                end: end.0,
                salt: self.salt,
                opened_ms: self.opened_ms,
                keys,
            };
            serde_json::to_string(&announcement).expect("it has only numbers and strings")
        };
        let whole = text(files.iter().map(|(key, _)| key.clone()).collect());
        let metadata = if whole.len() <= ANNOUNCEMENT_BYTES_MAX {
            whole
        } else {
            text(Vec::new())
        };
        (
            Position {
                offset: self.start,
                metadata: metadata.into(),
            },
            files,
        )
    }
}

impl Announcement {
    /// Another connector with the same name can have left other metadata.
    pub fn of(position: &Position) -> Option<Announcement> {
        let found = serde_json::from_str(&position.metadata).ok();
        found.filter(|it: &Announcement| it.end > position.offset.0)
    }
}
