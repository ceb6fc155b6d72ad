//! The settings of Confluent's S3 sink. A file has only the values, the keys or the headers of records.

use std::time::Duration;

use connect::data::Template;
use connect::{Definition, Description, Mistakes, Setting, Settings};

use crate::avro::Codec;
use crate::folders::{self, Calendar, Folders, Partitioner, Pattern, TimeSource};
use crate::format::Format;
use crate::settings::{self, INTERVAL, INTERVAL_MS_MAX, ON_NULL, OnNull, Options};
use crate::sides::Side;
use crate::store::{self, ENDPOINT, LOCATION, REGION};

pub(crate) const BUCKET: &str = "s3.bucket.name";
const FORMAT: &str = "format.class";
const PARTITIONER: &str = "partitioner.class";
const FIELDS: &str = "partition.field.name";
const PERIOD: &str = "partition.duration.ms";
const PATH: &str = "path.format";
const EXTRACTOR: &str = "timestamp.extractor";
const RECORD_INTERVAL: &str = "rotate.interval.ms";
const TOMBSTONES: &str = "tombstone.encoded.partition";
/// The setting that asks for each side, and that of its format.
const SIDES: [(Side, &str, &str); 2] = [
    (Side::Keys, "store.kafka.keys", "keys.format.class"),
    (Side::Headers, "store.kafka.headers", "headers.format.class"),
];
const FORMATS: [&str; 4] = [
    "io.confluent.connect.s3.format.json.JsonFormat",
    "io.confluent.connect.s3.format.avro.AvroFormat",
    "io.confluent.connect.s3.format.parquet.ParquetFormat",
    "io.confluent.connect.s3.format.bytearray.ByteArrayFormat",
];
const PARTITIONERS: [&str; 5] = [
    "io.confluent.connect.storage.partitioner.DefaultPartitioner",
    "io.confluent.connect.storage.partitioner.FieldPartitioner",
    "io.confluent.connect.storage.partitioner.TimeBasedPartitioner",
    "io.confluent.connect.storage.partitioner.DailyPartitioner",
    "io.confluent.connect.storage.partitioner.HourlyPartitioner",
];

pub(crate) fn description() -> Description {
    let definition = Definition::new(store::settings())
        .change(REGION, |it| it.default("us-west-2"))
        .change(ENDPOINT, |it| it.alias("store.url"))
        .with(of_files())
        .with(of_folders())
        .with(of_requests())
        .harmless(
            &[
                "s3.part.size",
                "s3.part.retries",
                "s3.retry.backoff.ms",
                "s3.http.send.expect.continue",
                "s3.elastic.buffer.enable",
                "s3.elastic.buffer.init.capacity",
                "s3.wan.mode",
                "s3.send.digest",
                "s3.path.style.access.enabled",
                "s3.compression.level",
                "retry.backoff.ms",
                "shutdown.timeout.ms",
                "max.write.duration.ms",
                "schemas.cache.config",
                "schema.cache.size",
            ],
            "It tunes Java's client. The sink uploads each file with one request, and always tries again.",
        )
        .harmless(&["schema.generator.class", "hive.integration"], "The sink does not use Hive.")
        .harmless(
            &["connect.meta.data", "enhanced.avro.schema.support", "allow.optional.map.keys"],
            "Avro files always have the attributes of Connect, and Parquet files none.",
        )
        .harmless(&["filename.offset.zero.pad.width", "file.delim"], "The name of a file is TOPIC+PARTITION+OFFSET+TOKEN, with 20 digits in the offset.")
        .harmless(&["report.null.values.to.dlq"], "An ignored tombstone never becomes a dead letter.")
        .harmless(&["s3.object.behavior.on.tagging.error"], "The sink sets no tags.")
        .harmless(&["enable.conditional.writes"], "The token in each name keeps files from replacing each other.")
        .harmless(
            &["max.files.scan.limit", "partitioner.max.open.files", "rotate.file.on.partition.change"],
            "A range of offsets has one file in each folder, and ends at 1,000 files.",
        )
        .harmless(&["table.name.format", "time.interval"], "Java's S3 sink does not read it either.")
        .harmless(&["reporter."], "Bad records go to the dead letters. See errors.tolerance.")
        .lacks(&["s3.credentials.provider."], "The sink assumes no role by itself. Give the role to the worker's machine or pod, or use keys.")
        .lacks(&["s3.proxy."], "Connectors have no proxy of their own.")
        .lacks(&["s3.object.tagging.key.value.pairs"], "The sink sets no tags.");
    Description::new("io.confluent.connect.s3.S3SinkConnector", definition)
}

fn of_files() -> Vec<Setting> {
    let interval = |name, doc| Setting::long(name, doc).range(-1, i64::MAX).default(-1);
    vec![
        Setting::string(BUCKET, "The bucket.")
            .required()
            .expands(|it| Ok(vec![(LOCATION, format!("s3://{it}"))])),
        Setting::string(FORMAT, "The format of the files.")
            .one_of(&FORMATS)
            .required(),
        Setting::long(
            "flush.size",
            "The most records of a partition that wait in memory.",
        )
        .range(1, i64::MAX)
        .required(),
        interval(
            INTERVAL,
            "The longest time for which a record waits in memory. It is at most a day.",
        ),
        interval(RECORD_INTERVAL, "Another limit for that time.").notes(
            &[],
            "The worker's clock measures this interval, and not the times in the records.",
        ),
        settings::buffer_setting(),
        Setting::string(
            ON_NULL,
            "Whether a tombstone is skipped, is a bad record, or has its key written.",
        )
        .one_of(&["ignore", "fail", "write"])
        .default("fail"),
        Setting::string(
            "s3.compression.type",
            "The compression of JSON and of bytes.",
        )
        .one_of(&["none", "gzip"])
        .default("none"),
        Setting::boolean(
            "format.json.schema.enable",
            "Whether each line of JSON has its schema.",
        )
        .refuses(
            &["true"],
            "A line has only its value. AvroFormat and ParquetFormat keep the schema.",
        ),
        Setting::string("json.decimal.format", "How JSON has decimals.")
            .one_of(&["BASE64", "NUMERIC"])
            .default("BASE64"),
        Setting::string(
            "format.bytearray.extension",
            "The end of the names of files with bytes.",
        )
        .check(|it| {
            match it.len() <= 16
                && it
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || it == b'.')
            {
                true => Ok(()),
                false => Err("It may have up to 16 letters, digits and dots.".to_owned()),
            }
        })
        .default(".bin"),
        Setting::string(
            "format.bytearray.separator",
            r"What follows each record there, with escapes such as \n, which is the default.",
        )
        .check(|it| separator(it).map(drop))
        .default(r"\n"),
        Setting::string("avro.codec", "The compression of Avro.")
            .one_of(&["null", "deflate", "snappy", "bzip2"])
            .notes(
                &["bzip2"],
                "The files are compressed with deflate, which each reader of Avro knows.",
            )
            .default("null"),
        Setting::string("parquet.codec", "The compression of Parquet.")
            .one_of(&[
                "none",
                "uncompressed",
                "snappy",
                "gzip",
                "brotli",
                "lz4",
                "lzo",
                "zstd",
            ])
            .notes(
                &["gzip", "brotli", "lz4", "lzo", "zstd"],
                "The files are compressed with snappy, which each reader of Parquet knows.",
            )
            .default("snappy"),
        Setting::string("schema.compatibility", "Each schema gets its own files.")
            .one_of(&["NONE", "BACKWARD", "FORWARD", "FULL"])
            .notes(
                &["BACKWARD", "FORWARD", "FULL"],
                "Each schema gets its own files, and no record is projected to another schema.",
            ),
        Setting::boolean(
            SIDES[0].1,
            "Whether each file has a second one with the keys of its records.",
        )
        .default(false),
        Setting::string(SIDES[0].2, "The format of those files.")
            .one_of(&FORMATS)
            .default(FORMATS[1]),
        Setting::boolean(
            SIDES[1].1,
            "Whether each file has a second one with the headers of its records.",
        )
        .default(false),
        Setting::string(SIDES[1].2, "The format of those files.")
            .one_of(&FORMATS[..3])
            .default(FORMATS[1]),
        Setting::string(
            TOMBSTONES,
            "The folder for the keys of tombstones, in that of their topic.",
        )
        .check(|it| {
            env::objects::check_key(it).map_err(|_| "It must be the name of a folder.".to_owned())
        })
        .default("tombstone"),
    ]
}

fn of_folders() -> Vec<Setting> {
    vec![
        Setting::string("topics.dir", "The folder that has one for each topic.")
            .check(|it| settings::check_path(it.trim_matches('/')))
            .default("topics"),
        Setting::string(
            PARTITIONER,
            "What the folders in that of a topic stand for.",
        )
        .one_of(&PARTITIONERS)
        .default(PARTITIONERS[0]),
        Setting::list(FIELDS, "The fields for FieldPartitioner.").check(|it| {
            match it.contains('/') {
                true => Err("No name may contain a slash.".to_owned()),
                false => Ok(()),
            }
        }),
        Setting::long(
            PERIOD,
            "The time that a folder of TimeBasedPartitioner covers.",
        )
        .range(-1, i64::MAX)
        .default(-1),
        Setting::string(
            PATH,
            "The folders of TimeBasedPartitioner, as a pattern such as 'day'=YYYY-MM-dd.",
        )
        .default(""),
        Setting::string("timezone", "The zone of the times in folders.").default(""),
        Setting::string(
            "locale",
            "The language of the names of months and days, which must be English.",
        )
        .default(""),
        Setting::string(EXTRACTOR, "Where the time of a record comes from.")
            .one_of(&["Wallclock", "Record", "RecordField"])
            .default("Wallclock"),
        Setting::string("timestamp.field", "The field for RecordField.").default("timestamp"),
        Setting::string("directory.delim", "What separates folders.").one_of(&["/"]),
        Setting::string(
            "s3.schema.partition.affix.type",
            "Folders do not have the names of schemas.",
        )
        .alias("schema.partition.affix.type")
        .one_of(&["NONE"]),
    ]
}

fn of_requests() -> Vec<Setting> {
    const ENCRYPTION: &str =
        "The sink sends no headers for encryption. Make it the default of the bucket.";
    let empty = |it: &str| {
        if it.is_empty() {
            Ok(())
        } else {
            Err(ENCRYPTION.to_owned())
        }
    };
    vec![
        Setting::string("storage.class", "The kind of store.").one_of(&["io.confluent.connect.s3.storage.S3Storage"]),
        Setting::string("s3.credentials.provider.class", "Without keys, the sink uses the role of the worker.").check(|it| {
            match it.ends_with(".DefaultAWSCredentialsProviderChain") || it.ends_with(".DefaultCredentialsProvider") {
                true => Ok(()),
                false => Err("The worker cannot load Java's classes. Use keys, or the role of the worker's machine or pod.".to_owned()),
            }
        }),
        Setting::string("s3.ssea.name", ENCRYPTION)
            .refuses(&["aws:kms"], ENCRYPTION)
            .one_of(&["", "AES256"])
            .notes(&["AES256"], "The sink sends no header for this. Amazon S3 encrypts each object by default."),
        Setting::password("s3.sse.customer.key", ENCRYPTION).check(empty),
        Setting::string("s3.sse.kms.key.id", ENCRYPTION).check(empty),
        Setting::string("s3.acl.canned", "The sink sets no ACLs. Use a policy of the bucket.")
            .one_of(&["private", "bucket-owner-full-control"])
            .notes(&["bucket-owner-full-control"], "The sink sets no ACL. The bucket must enforce that its owner owns all objects, as new buckets do."),
        Setting::boolean("s3.object.tagging", "The sink sets no tags.").refuses(&["true"], "The sink sets no tags."),
    ]
}

pub(crate) fn options(settings: &Settings) -> Result<Options, Mistakes> {
    let intervals = [INTERVAL, RECORD_INTERVAL].map(|it| settings.int(it));
    let interval_ms = intervals
        .into_iter()
        .filter(|it| *it > 0)
        .fold(INTERVAL_MS_MAX, i64::min);
    let path = format!(
        "{}/${{topic}}",
        settings.string("topics.dir").trim_matches('/')
    );
    let writes_tombstones = settings.string(ON_NULL) == "write";
    if writes_tombstones && !settings.boolean(SIDES[0].1) {
        return Err(Mistakes::of(
            ON_NULL,
            "A tombstone has only its key, so write needs store.kafka.keys=true.",
        ));
    }
    let sides = SIDES
        .into_iter()
        .filter(|(_, is_wanted, _)| settings.boolean(is_wanted));
    Ok(Options {
        format: format(settings, FORMAT),
        sides: sides
            .map(|(side, _, class)| (side, format(settings, class)))
            .collect(),
        marks_truncations: false,
        folders: Folders {
            path: Template::parse(path.trim_start_matches('/'))
                .map_err(|why| Mistakes::of("topics.dir", why))?,
            partitioner: Some(partitioner(settings)?),
            tombstones: writes_tombstones.then(|| settings.string(TOMBSTONES).to_owned()),
        },
        metadata: Vec::new(),
        on_null: OnNull::new(settings),
        interval: Duration::from_millis(interval_ms as u64),
        records_max: settings.int("flush.size") as u64,
        bytes_max: settings.int("buffer.bytes") as usize,
    })
}

fn format(settings: &Settings, class: &str) -> Format {
    let has_gzip = settings.string("s3.compression.type") == "gzip";
    match FORMATS.iter().position(|it| *it == settings.string(class)) {
        Some(0) => Format::Json {
            has_gzip,
            decimals: settings.string("json.decimal.format").to_owned(),
        },
        Some(1) => Format::Avro(match settings.string("avro.codec") {
            "null" => Codec::None,
            "snappy" => Codec::Snappy,
            _ => Codec::Deflate,
        }),
        Some(2) => Format::Parquet {
            has_snappy: !matches!(settings.string("parquet.codec"), "none" | "uncompressed"),
        },
        _ => Format::Bytes {
            has_gzip,
            extension: settings
                .string("format.bytearray.extension")
                .trim_start_matches('.')
                .to_owned(),
            separator: separator(settings.string("format.bytearray.separator"))
                .expect("the setting was checked"),
        },
    }
}

/// Settings lose the white space around them, so an empty one was a line end.
fn separator(text: &str) -> Result<String, String> {
    let text = if text.is_empty() { r"\n" } else { text };
    serde_json::from_str(&format!("\"{text}\""))
        .map_err(|_| "Its escapes must be those of JSON.".to_owned())
}

fn partitioner(settings: &Settings) -> Result<Partitioner, Mistakes> {
    let required =
        |name| Mistakes::of(name, format_args!("This {PARTITIONER} needs this setting."));
    let (path, period_ms) = match PARTITIONERS
        .iter()
        .position(|it| *it == settings.string(PARTITIONER))
    {
        Some(0) => return Ok(Partitioner::Partition),
        Some(1) if settings.list(FIELDS).is_empty() => return Err(required(FIELDS)),
        Some(1) => {
            return Ok(Partitioner::Fields(
                settings
                    .list(FIELDS)
                    .into_iter()
                    .map(str::to_owned)
                    .collect(),
            ));
        }
        Some(2) if !settings.is_given(PATH) => return Err(required(PATH)),
        Some(2) if settings.int(PERIOD) <= 0 => return Err(required(PERIOD)),
        Some(2) => (settings.string(PATH), settings.int(PERIOD)),
        Some(3) => ("'year'=YYYY/'month'=MM/'day'=dd", 86_400_000),
        _ => ("'year'=YYYY/'month'=MM/'day'=dd/'hour'=HH", 3_600_000),
    };
    let pattern = Pattern::parse(path).map_err(|why| Mistakes::of(PATH, why))?;
    let locale = settings.string("locale").to_ascii_lowercase();
    if pattern.has_words() && !(locale.starts_with("en") || matches!(locale.as_str(), "us" | "")) {
        return Err(Mistakes::of(
            "locale",
            "The names of months and days are English. Use numbers in path.format.",
        ));
    }
    let zone =
        folders::zone(settings.string("timezone")).map_err(|why| Mistakes::of("timezone", why))?;
    let source = match settings.string(EXTRACTOR) {
        "Wallclock" => TimeSource::Wallclock,
        "Record" => TimeSource::Record,
        _ => TimeSource::Field(settings.string("timestamp.field").to_owned()),
    };
    Ok(Partitioner::Time(
        Calendar {
            pattern,
            zone,
            period_ms,
        },
        source,
    ))
}
