//! The settings that shape the files. Those of the store are in [`crate::store`].

use std::time::Duration;

use connect::data::Template;
use connect::{Definition, Mistakes, Setting, Settings};

use crate::folders::Folders;
use crate::format::Format;
use crate::row::Metadata;
use crate::s3_sink;
use crate::sides::Side;

pub(crate) const INTERVAL_MS_MAX: i64 = 86_400_000;
pub(crate) const INTERVAL: &str = "rotate.schedule.interval.ms";
pub(crate) const ON_NULL: &str = "behavior.on.null.values";

pub(crate) fn definition() -> Definition {
    let files = [
        Setting::string("format", "The format of the files.")
            .one_of(&["parquet", "jsonl"])
            .default("parquet"),
        Setting::string("compression", "For parquet, snappy (the default) or none. For jsonl, none (the default) or gzip.")
            .one_of(&["none", "snappy", "gzip"]),
        Setting::string("path.format", "The folder of each record, with placeholders such as ${topic}, ${day} and ${value.FIELD}.")
            .default("${topic}")
            .check(check_path),
        Setting::list("metadata.fields", "What each row gets beside its value, as kafka_NAME.")
            .one_of(&Metadata::NAMES)
            .default("partition,offset,timestamp,key"),
        Setting::string(ON_NULL, "Whether a tombstone becomes a row with its key and __deleted, becomes a row of nulls, is skipped, or is a bad record.")
            .one_of(&["mark", "write", "ignore", "fail"])
            .default("mark"),
        Setting::long(INTERVAL, "The longest time for which a record waits in memory.")
            .range(1, INTERVAL_MS_MAX)
            .default(60_000),
        Setting::long("flush.size", "The most records of a partition that wait in memory.").range(1, i64::MAX),
        buffer_setting(),
    ];
    (Definition::new(crate::store::settings()).with(files))
        .lacks(
            &[
                "s3.bucket.name",
                "gcs.bucket.name",
                "azblob.container.name",
                "topics.dir",
                "storage.class",
            ],
            "Name the bucket and the prefix in store.location.",
        )
        .lacks(&["store.url"], "Use store.endpoint.")
        .lacks(&["format.class"], "Use format.")
        .lacks(
            &["parquet.codec", "s3.compression.type"],
            "Use compression.",
        )
        .lacks(
            &[
                "partitioner.class",
                "partition.field.name",
                "partition.duration.ms",
                "timestamp.extractor",
                "timezone",
                "locale",
            ],
            "Use the placeholders of path.format.",
        )
        .lacks(&["rotate.interval.ms"], "Use rotate.schedule.interval.ms.")
        .lacks(
            &["store.kafka.keys", "store.kafka.headers"],
            "Use metadata.fields.",
        )
        .lacks(&["schema.compatibility"], "Each schema gets its own files.")
}

pub(crate) fn buffer_setting() -> Setting {
    Setting::long(
        "buffer.bytes",
        "The most uncompressed bytes that wait in the memory of a task.",
    )
    .range(1 << 10, 1 << 30)
    .default(64 << 20)
}

pub(crate) fn check_path(text: &str) -> Result<(), String> {
    let example = Template::parse(text)?.example("x");
    let is_field = |word: &str| ["YY", "yy", "MM", "dd", "HH"].contains(&word);
    let is_quoted = example
        .split('/')
        .any(|it| it.starts_with('\'') && it[1..].contains('\''));
    let words = example.split(|it: char| !it.is_alphabetic());
    if is_quoted
        || words.filter(|it| is_field(it)).count() > 1
        || example.to_ascii_lowercase().contains("yyyy")
    {
        return Err("It looks like a pattern for dates, which only S3SinkConnector's time partitioners take. \
                    Write year=${year}/month=${month}/day=${day}."
            .to_owned());
    }
    match example.is_empty() || env::objects::check_key(&example).is_ok() {
        true => Ok(()),
        false => Err(
            "It must be names with / between them. No name may be empty, . or two dots.".to_owned(),
        ),
    }
}

pub(crate) fn check(settings: &Settings) -> Mistakes {
    let mut mistakes = crate::store::check(settings);
    if let Err(more) = Options::new(settings) {
        mistakes.add_all("", more);
    }
    mistakes
}

fn format(settings: &Settings) -> Result<Format, &'static str> {
    match (settings.string("format"), settings.optional("compression")) {
        ("parquet", Some("gzip")) => Err("The format parquet takes snappy or none."),
        ("parquet", name) => Ok(Format::Parquet {
            has_snappy: name != Some("none"),
        }),
        (_, Some("snappy")) => Err("The format jsonl takes gzip or none."),
        (_, name) => Ok(Format::JsonLines {
            has_gzip: name == Some("gzip"),
        }),
    }
}

pub(crate) struct Options {
    pub format: Format,
    pub folders: Folders,
    pub metadata: Vec<Metadata>,
    /// The formats of the files beside those of the values.
    pub sides: Vec<(Side, Format)>,
    pub on_null: OnNull,
    pub marks_truncations: bool,
    pub interval: Duration,
    pub records_max: u64,
    pub bytes_max: usize,
}

#[derive(Clone, Copy)]
pub(crate) enum OnNull {
    Mark,
    Ignore,
    Write,
    Fail,
}

impl OnNull {
    pub fn new(settings: &Settings) -> OnNull {
        match settings.string(ON_NULL) {
            "mark" => OnNull::Mark,
            "ignore" => OnNull::Ignore,
            "write" => OnNull::Write,
            _ => OnNull::Fail,
        }
    }
}

impl Options {
    pub fn new(settings: &Settings) -> Result<Options, Mistakes> {
        if settings.is_given(s3_sink::BUCKET) {
            return s3_sink::options(settings);
        }
        Ok(Options {
            format: format(settings).map_err(|why| Mistakes::of("compression", why))?,
            folders: Folders {
                path: Template::parse(settings.string("path.format"))
                    .expect("the setting was checked"),
                partitioner: None,
                tombstones: None,
            },
            metadata: Metadata::chosen(&settings.list("metadata.fields")),
            sides: Vec::new(),
            on_null: OnNull::new(settings),
            marks_truncations: true,
            interval: Duration::from_millis(settings.int(INTERVAL) as u64),
            records_max: settings
                .optional_int("flush.size")
                .map_or(u64::MAX, |it| it as u64),
            bytes_max: settings.int("buffer.bytes") as usize,
        })
    }
}
