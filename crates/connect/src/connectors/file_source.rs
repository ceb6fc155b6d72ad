//! Reads the lines of a file, and follows it as it grows and when it is rotated. Settings and offsets are those of
//! Java's `FileStreamSourceConnector`, and the offset also identifies the file.

use std::path::PathBuf;
use std::time::Duration;

use env::{Clock, Env, File, Mono};

use super::rotation::{self, Handle, Mark, Rotated, Samples};
use super::{file_error, topic_setting};
use crate::{
    Batch, Bytes, Connector, Context, Data, Definition, Description, Error, Json, Offsets, Reach,
    Record, Result, Schema, Setting, Settings, Source, Str, Trouble, Type, json,
};

const READ_BYTES: usize = 512 << 10;
const LINE_BYTES_MAX: usize = 16 << 20;
const IDLE_PAUSE: Duration = Duration::from_millis(100);
/// A program writes to the renamed file until it opens the new one. So the source leaves a file only after this time
/// without a new byte.
const QUIET: Duration = Duration::from_secs(2);
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub(crate) struct FileSource<E: Env> {
    context: Context<E>,
    path: PathBuf,
    /// The file of `mark`, which may have another name by now. `None` until it is found.
    file: Option<Handle<E>>,
    partition: Json,
    /// Its position is that of `unread` in the file. A line starts there.
    mark: Mark,
    samples: Samples,
    unread: Bytes,
    /// The length of a rotated file, and since when it has had it.
    quiet: Option<(u64, Mono)>,
    /// Whether `unread` is the end of a rotated file, and so is a line even without a line end.
    is_complete: bool,
    topic: Str,
    batch_size: usize,
    schema: Schema,
}

impl<E: Env> Connector<E> for FileSource<E> {
    fn describe() -> Description {
        let definition = Definition::new([
            Setting::string("file", "The file to read.")
                .required()
                .reaches(Reach::Path),
            topic_setting(),
            Setting::int("batch.size", "The most lines in a batch.")
                .range(1, 1_000_000)
                .default(2000),
        ]);
        Description::new(
            "org.apache.kafka.connect.file.FileStreamSourceConnector",
            definition,
        )
        .alias("FileSource")
    }

    fn task_count(_: &Settings, _: usize) -> usize {
        1
    }
}

impl<E: Env> Source<E> for FileSource<E> {
    async fn open(context: Context<E>, offsets: &Offsets) -> Result<Self> {
        let settings = context.settings();
        let partition = json!({"filename": settings.string("file")});
        Ok(FileSource {
            path: settings.string("file").into(),
            file: None,
            mark: (offsets.get(&partition)).map_or(Ok(Mark::default()), Mark::parse)?,
            samples: Samples::default(),
            quiet: None,
            is_complete: false,
            partition,
            unread: Bytes::new(),
            topic: settings.string("topic").into(),
            batch_size: settings.int("batch.size") as usize,
            schema: Schema::of(Type::String),
            context,
        })
    }

    async fn poll(&mut self) -> Result<Batch> {
        if self.next_line().is_none() && !self.read().await? {
            self.context.sleep(IDLE_PAUSE).await;
            return Ok(Batch::default());
        }
        let (mut batch, before) = (Batch::default(), self.unread.clone());
        for _ in 0..self.batch_size {
            let Some((length, with_end)) = self.next_line() else {
                break;
            };
            let has_mark = self.mark.position == 0 && self.unread.starts_with(BYTE_ORDER_MARK);
            let mut line = self.unread.split_to(with_end);
            line.truncate(length);
            if has_mark {
                line = line.slice(BYTE_ORDER_MARK.len()..);
            }
            match Str::from_utf8(line.clone()) {
                Ok(text) => batch.records.push(Record::new(
                    self.topic.clone(),
                    Data::new(&self.schema, text),
                )),
                Err(_) => batch.reject(
                    Record::new(self.topic.clone(), Data::schemaless(line)),
                    format!(
                        "the line at byte {} of {} is not valid UTF-8",
                        self.mark.position,
                        self.path.display()
                    ),
                ),
            }
            self.mark.position += with_end as u64;
        }
        (self.samples).extend(&before[..before.len() - self.unread.len()]);
        self.mark.hashes = Some(self.samples.hashes());
        Ok(batch.and_offset(self.partition.clone(), self.mark.offset()))
    }

    async fn alter_offsets(_: &Context<E>, offsets: &Offsets) -> Result<()> {
        for (partition, offset) in offsets.iter().filter(|(_, it)| !it.is_null()) {
            if !partition["filename"].is_string() {
                return Err(Error::fatal(
                    r#"A partition must be like {"filename": "a.txt"}."#,
                ));
            }
            Mark::parse(offset)?;
        }
        Ok(())
    }
}

impl<E: Env> FileSource<E> {
    fn next_line(&self) -> Option<(usize, usize)> {
        first_line(&self.unread).or_else(|| {
            let text = self.unread.strip_suffix(b"\r").unwrap_or(&self.unread);
            (self.is_complete && !self.unread.is_empty()).then_some((text.len(), self.unread.len()))
        })
    }

    /// Reads from the position again. Returns whether there is a whole line.
    async fn read(&mut self) -> Result<bool> {
        let path = self.path.clone();
        let failed = |error| file_error(&path, &error);
        if self.file.is_none() {
            self.locate().await?;
        }
        let Some(file) = self.file.clone() else {
            return Ok(false);
        };
        let modified_us = self.context.access().modified_us(&path);
        let length = file.len().await.map_err(failed)?;
        let has_line = self.fill(&file, length).await;
        // Only now is it certain that the bytes are not from after a truncation.
        if self.mark.recognize(&file).await.map_err(failed)?.is_none() {
            (self.file, self.unread) = (None, Bytes::new());
            return Ok(false);
        }
        let has_line = has_line?;
        let live = rotation::open(&self.context, &path).await?;
        let Some(live) = live else {
            return Ok(has_line);
        };
        // One file has one length at a time, and it only grows.
        let live_length = live.len().await.map_err(failed)?;
        let is_same = (length..=file.len().await.map_err(failed)?).contains(&live_length)
            && self.mark.recognize(&live).await.map_err(failed)?.is_some()
            && (self.mark.position > 0 || self.starts_as_unread(&live).await?);
        if is_same {
            (self.mark.modified_us, self.quiet) = (modified_us, None);
        } else if !has_line && live_length > 0 && self.has_been_quiet(length) {
            self.is_complete = true;
            if !self.unread.is_empty() {
                return Ok(true);
            }
            self.leave(live).await?;
        }
        Ok(has_line)
    }

    async fn fill(&mut self, file: &Handle<E>, length: u64) -> Result<bool> {
        let (position, path) = (self.mark.position, &self.path);
        let rest = length.saturating_sub(position);
        self.context.report("unread_bytes", rest as i64);
        self.is_complete = false;
        for size in [READ_BYTES, LINE_BYTES_MAX] {
            // A shorter rest is new, because the file was truncated.
            if rest == self.unread.len() as u64 {
                return Ok(false);
            }
            let read = file.read_at(position, rest.min(size as u64) as usize).await;
            self.unread = read.map_err(|it| file_error(path, &it))?;
            if first_line(&self.unread).is_some() {
                return Ok(true);
            }
        }
        if self.unread.len() < LINE_BYTES_MAX {
            return Ok(false);
        }
        Err(Error::fatal(format!(
            "the line at byte {position} of {} is longer than 16 MiB",
            path.display()
        )))
    }

    /// Before the first line is taken, only the bytes that wait identify the file.
    async fn starts_as_unread(&self, other: &Handle<E>) -> Result<bool> {
        let start = other.read_at(0, self.unread.len()).await;
        Ok(start.map_err(|it| file_error(&self.path, &it))? == self.unread)
    }

    fn has_been_quiet(&mut self, length: u64) -> bool {
        let now = self.context.env().clock().mono();
        let unchanged = self.quiet.filter(|it| it.0 == length);
        let (_, since) = *self.quiet.insert(unchanged.unwrap_or((length, now)));
        now.since(since) >= QUIET
    }

    /// Finds the file of the mark: under its own name, or among the rotated ones.
    async fn locate(&mut self) -> Result<()> {
        let (path, position) = (self.path.display(), self.mark.position);
        let live = rotation::open(&self.context, &self.path).await?;
        let mut own = None;
        if let Some(file) = &live {
            let samples = self.mark.recognize(file).await;
            let samples = samples.map_err(|it| file_error(&self.path, &it))?;
            own = samples.map(|it| (file.clone(), it));
        }
        if own.is_none() && self.mark.hashes.is_some() {
            own = Rotated::find(&self.context, &self.path, &self.mark)
                .await?
                .own;
        }
        match (own, live) {
            (Some((file, samples)), _) => {
                self.mark.hashes = Some(samples.hashes());
                (self.file, self.samples) = (Some(file), samples);
            }
            (None, None) => {
                (self.context).report_problem(format!("waiting for {path}, which does not exist"))
            }
            (None, Some(_)) if self.mark.hashes.is_none() => {
                return Err(Error::fatal(format!(
                    "{path} is shorter than the {position} bytes that were read. To read it again, stop the connector and reset its offsets."
                )));
            }
            (None, Some(live)) => {
                self.warn("replaced", format!(
                    "The file was replaced or truncated after {position} bytes were read, and no readable copy is \
                     beside it. Any lines behind that position are missing."
                ));
                self.leave(live).await?;
            }
        }
        Ok(())
    }

    /// Goes to the start of the next file, which is `live` unless there were several rotations.
    async fn leave(&mut self, live: Handle<E>) -> Result<()> {
        let rotated = Rotated::find(&self.context, &self.path, &self.mark).await?;
        for skipped in &rotated.unreadable {
            self.warn(&skipped.to_string_lossy(), format!(
                "The rotated file {} is compressed or outside --allow-path, so its lines are missing.",
                skipped.display()
            ));
        }
        let (file, modified_us) = rotated.next.unwrap_or((live, self.mark.modified_us));
        self.mark = Mark {
            modified_us,
            ..Mark::default()
        };
        (self.file, self.samples, self.quiet) = (Some(file), Samples::default(), None);
        Ok(())
    }

    fn warn(&self, key: &str, cause: String) {
        let remedy = "Produce them by hand if you need them. Let the rotation keep files uncompressed in the same \
                      folder until they are read, as delaycompress does.";
        let trouble = Trouble::loss(self.path.display(), cause, remedy);
        self.context.raise(key, trouble);
    }
}

/// The length of the first line without and with its end. A `\r` at the end can be half of `\r\n`.
fn first_line(bytes: &[u8]) -> Option<(usize, usize)> {
    let length = bytes
        .iter()
        .position(|byte| matches!(byte, b'\n' | b'\r'))?;
    match bytes[length..] {
        [b'\r'] => None,
        [b'\r', b'\n', ..] => Some((length, length + 2)),
        _ => Some((length, length + 1)),
    }
}
