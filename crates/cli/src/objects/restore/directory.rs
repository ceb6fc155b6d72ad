//! Writes the data directory of a restored node.
//!
//! The logs are as Kafka would have them, so the node imports them when it starts. `meta.properties` comes last. A
//! node refuses logs without it, so it never starts from half a restore.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use env_tokio::TokioEnv;
use metadata::{Image, TopicImage};
use records::Batch;
use storage::format::names;
use types::{BrokerId, Offset};

/// A segment has 31 bits for the positions and the offsets of its batches.
const SEGMENT_BYTES_MAX: usize = 1 << 30;
const SEGMENT_OFFSETS_MAX: i64 = i32::MAX as i64;
/// The metadata are formatted in this folder.
const STAGE: &str = "restoring";

/// The log of one partition.
pub(super) struct LogWriter {
    dir: PathBuf,
    segment: BufWriter<File>,
    base: Offset,
    bytes: usize,
}

impl LogWriter {
    /// `producers` is a snapshot of those before `start`.
    pub fn create(
        log_dir: &Path,
        (topic, index): (&TopicImage, i32),
        start: Offset,
        producers: Option<&[u8]>,
    ) -> io::Result<LogWriter> {
        let dir = log_dir.join(format!("{}-{index}", topic.name));
        fs::create_dir_all(&dir)?;
        let identity = format!("version: 0\ntopic_id: {}", topic.id);
        write_file(&dir.join(names::PARTITION_METADATA), identity.as_bytes())?;
        if let Some(producers) = producers {
            let name = names::segment_file(start.0, names::SNAPSHOT);
            write_file(&dir.join(name), producers)?;
        }
        Ok(LogWriter {
            segment: create_segment(&dir, start)?,
            dir,
            base: start,
            bytes: 0,
        })
    }

    pub fn append(&mut self, batch: &Batch) -> io::Result<()> {
        let header = batch.header();
        let is_full = self.bytes + batch.bytes().len() > SEGMENT_BYTES_MAX
            || header.next_offset().0 - self.base.0 >= SEGMENT_OFFSETS_MAX;
        if is_full && header.base_offset > self.base {
            sync(&mut self.segment)?;
            (self.base, self.bytes) = (header.base_offset, 0);
            self.segment = create_segment(&self.dir, self.base)?;
        }
        self.bytes += batch.bytes().len();
        self.segment.write_all(batch.bytes())
    }

    pub fn finish(mut self) -> io::Result<()> {
        sync(&mut self.segment)?;
        File::open(&self.dir)?.sync_all()
    }
}

/// Gives the directory its metadata, after all logs.
pub(super) async fn format(
    env: &TokioEnv,
    log_dir: &Path,
    node: BrokerId,
    image: Image,
) -> io::Result<()> {
    let stage = log_dir.join(STAGE);
    let founded = broker_tokio::found_quorum(env, &stage, node, image).await;
    founded.map_err(|it| io::Error::other(it.to_string()))?;
    let lift = |name: &Path| fs::rename(stage.join(name), log_dir.join(name));
    for entry in fs::read_dir(&stage)?.collect::<io::Result<Vec<_>>>()? {
        if entry.file_name() != names::META_PROPERTIES {
            lift(entry.file_name().as_ref())?;
        }
    }
    File::open(log_dir)?.sync_all()?;
    lift(names::META_PROPERTIES.as_ref())?;
    fs::remove_dir(&stage)?;
    File::open(log_dir)?.sync_all()
}

pub(super) fn sync(file: &mut BufWriter<File>) -> io::Result<()> {
    file.flush()?;
    file.get_ref().sync_all()
}

fn create_segment(dir: &Path, base: Offset) -> io::Result<BufWriter<File>> {
    File::create_new(dir.join(names::segment_file(base.0, names::LOG))).map(BufWriter::new)
}

fn write_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create_new(path)?;
    file.write_all(content)?;
    file.sync_all()
}
