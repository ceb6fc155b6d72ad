//! The folder of each record. Each value is escaped, so it is a part of one name, and never `..`.

mod calendar;

use connect::data::{Template, iso};
use connect::{Error, Record, Result, SinkRecord, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

pub(crate) use self::calendar::{Calendar, Pattern, zone};

/// File systems allow 255 bytes in a name, and stores 1,024 in a key with its prefix.
const NAME_BYTES_MAX: usize = 255;
const FOLDER_BYTES_MAX: usize = 512;
/// What Hive, Spark and DuckDB read as a null in the name of a folder.
const NULL_FOLDER: &str = "__HIVE_DEFAULT_PARTITION__";
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

pub(crate) struct Folders {
    pub path: Template,
    /// It adds the folders below `path`.
    pub partitioner: Option<Partitioner>,
    /// The folder that takes its place for tombstones, which then have only files for their keys and headers.
    pub tombstones: Option<String>,
}

/// The partitioners of Confluent's S3 sink.
pub(crate) enum Partitioner {
    Partition,
    Fields(Vec<String>),
    Time(Calendar, TimeSource),
}

pub(crate) enum TimeSource {
    /// The time at which the record's range was opened. A task that repeats the range gets the same.
    Wallclock,
    Record,
    Field(String),
}

impl Folders {
    /// Whether the record goes to the folder for tombstones.
    pub fn is_tombstone(&self, record: &Record) -> bool {
        self.tombstones.is_some() && record.value.value.is_null()
    }

    /// `opened_ms` is the time at which the record's range was opened.
    pub fn of(
        &self,
        SinkRecord {
            record, original, ..
        }: &SinkRecord,
        opened_ms: i64,
    ) -> Result<String> {
        let filled = self.path.fill(record, |out, value| {
            escape(out, value);
            Ok(())
        });
        let mut folder = filled.map_err(|why| why.context("path.format"))?;
        match &self.partitioner {
            None => {}
            Some(_) if self.is_tombstone(record) => {
                folder.extend(["/", self.tombstones.as_deref().unwrap_or_default()])
            }
            Some(Partitioner::Partition) => {
                folder += &format!("/partition={}", original.at.partition)
            }
            Some(Partitioner::Fields(names)) => {
                for name in names {
                    let text = field(record, name, "partition.field.name")?.to_text();
                    folder += &format!("/{name}=");
                    escape(&mut folder, text.as_deref().map(str::as_bytes));
                }
            }
            Some(Partitioner::Time(calendar, source)) => {
                let ms = match source {
                    TimeSource::Wallclock => Some(opened_ms),
                    TimeSource::Record => record.timestamp,
                    TimeSource::Field(name) => milliseconds(record, name)?,
                };
                let names = ms.and_then(|it| calendar.folder(it)).ok_or_else(|| {
                    Error::bad_record("the record has no time for its folder. See timestamp.extractor and timestamp.field")
                })?;
                folder.extend([if names.is_empty() { "" } else { "/" }, &names]);
            }
        }
        if folder.len() > FOLDER_BYTES_MAX || folder.split('/').any(|it| it.len() > NAME_BYTES_MAX)
        {
            return Err(Error::bad_record(format_args!(
                "path.format gives more than {FOLDER_BYTES_MAX} bytes, or more than {NAME_BYTES_MAX} in one name"
            )));
        }
        Ok(folder)
    }

    /// Whether a range that was opened at `opened_ms` must end, because the clock has reached another folder.
    pub fn has_moved_on(&self, opened_ms: i64, now_ms: impl FnOnce() -> i64) -> bool {
        match &self.partitioner {
            Some(Partitioner::Time(calendar, TimeSource::Wallclock)) => {
                calendar.period(opened_ms) != calendar.period(now_ms())
            }
            _ => false,
        }
    }
}

fn escape(out: &mut String, value: Option<&[u8]>) {
    match value {
        None | Some([]) => out.push_str(NULL_FOLDER),
        Some([b'.', rest @ ..]) => {
            out.extend(["%2E"].into_iter().chain(percent_encode(rest, ESCAPED)))
        }
        Some(value) => out.extend(percent_encode(value, ESCAPED)),
    }
}

/// Dots lead into nested fields.
fn field<'a>(record: &'a Record, path: &str, setting: &str) -> Result<&'a Value> {
    let whole = &record.value.value;
    let found =
        (whole.field(path)).or_else(|| path.split('.').try_fold(whole, |it, name| it.field(name)));
    found.ok_or_else(|| {
        Error::bad_record(format_args!("the value has no field {path}. See {setting}"))
    })
}

/// A number counts milliseconds, unless Debezium's schema names another unit.
fn milliseconds(record: &Record, path: &str) -> Result<Option<i64>> {
    let schema = record.value.schema.as_ref().and_then(|whole| {
        path.split('.').try_fold(whole, |it, name| {
            Some(&it.fields()[it.index_of(name)?].schema)
        })
    });
    let unit = schema.and_then(|it| it.name.as_deref()?.strip_prefix("io.debezium.time."));
    Ok(match (field(record, path, "timestamp.field")?, unit) {
        (Value::Timestamp(ms), _) => Some(*ms),
        (Value::Date(days), _) | (Value::Int32(days), Some("Date")) => {
            Some(i64::from(*days) * 86_400_000)
        }
        (Value::Int64(us), Some("MicroTimestamp")) => Some(us.div_euclid(1000)),
        (Value::Int64(ns), Some("NanoTimestamp")) => Some(ns.div_euclid(1_000_000)),
        // A text without a zone is in UTC.
        (Value::String(text), _) => (["", "Z", "T00Z"].iter())
            .find_map(|end| iso::microseconds(&format!("{text}{end}")))
            .map(|us| us.div_euclid(1000)),
        (other, _) => other.as_i64(),
    })
}
