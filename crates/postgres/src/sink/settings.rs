//! The settings of the sink. They have the names of Debezium's JDBC sink, and Confluent's as aliases.

use connect::{Definition, Mistakes, Setting, Settings};

use super::jdbc;
use super::naming::{Naming, TableFormat};
use crate::database;

pub(super) const TABLE_NAME: &str = "table.name.format";
pub(super) const KEY_MODE: &str = "primary.key.mode";
pub(super) const KEY_FIELDS: &str = "primary.key.fields";
pub(super) const EVOLUTION: &str = "schema.evolution";
pub(super) const INSERT_MODE: &str = "insert.mode";
pub(super) const DELETES: &str = "delete.enabled";
pub(super) const TRUNCATES: &str = "truncate.enabled";
pub(super) const TRIGGERS: &str = "target.triggers";
pub(super) const QUOTES: &str = "quote.identifiers";
pub(super) const DOTS: &str = "table.name.dots";
pub(super) const KEYS_INSERTS: &str = "insert.primary.key";
const CREATES: &str = "auto.create";
const EVOLVES: &str = "auto.evolve";
const INCLUDED: &str = "field.include.list";
const EXCLUDED: &str = "field.exclude.list";
const KAFKA_KEY: [&str; 3] = ["__connect_topic", "__connect_partition", "__connect_offset"];

pub(super) struct Options {
    pub naming: Naming,
    pub mode: InsertMode,
    pub deletes: bool,
    pub truncates: bool,
    /// `None` skips them in copies.
    pub skips_triggers: Option<bool>,
    /// See [`jdbc::zone`].
    pub zone: Option<String>,
    /// Whether the user wants only the records from the sink's first start on.
    pub starts_at_end: bool,
    pub creates: bool,
    pub evolves: bool,
    /// Whether a new table gets a primary key.
    pub creates_key: bool,
    pub key_mode: KeyMode,
    pub key_fields: Vec<String>,
    included: Vec<String>,
    excluded: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum InsertMode {
    Upsert,
    Insert,
    Update,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyMode {
    RecordKey,
    RecordValue,
    RecordHeader,
    Kafka,
    None,
}

pub(super) fn definition() -> Definition {
    let own = Definition::new([
        Setting::string(TABLE_NAME, "TABLE or SCHEMA.TABLE, with ${topic}, ${source.schema} and ${source.table}.")
            .alias("collection.name.format")
            .check(|it| TableFormat::parse(it).map(drop))
            .default("${topic}"),
        Setting::string(DOTS, "Whether the dots of a topic become underscores, or separate a schema from a table.")
            .one_of(&["underscore", "schema"])
            .default("underscore"),
        Setting::boolean(QUOTES, "Whether the names of tables and new columns keep their capital letters.").default(true),
        Setting::string(INSERT_MODE, "Whether a record replaces the row with its key, is always added, or only changes a row that exists.")
            .one_of(&["upsert", "insert", "update"])
            .default("upsert"),
        Setting::boolean(KEYS_INSERTS, "Whether a new table also gets a primary key if records are only inserted.").default(false),
        Setting::string(KEY_MODE, "Where the key of a row comes from.")
            .alias("pk.mode")
            .one_of(&["record_key", "record_value", "record_header", "kafka", "none"])
            .default("record_key"),
        Setting::list(KEY_FIELDS, "The fields that form the key, or the column for a key without fields.").alias("pk.fields"),
        Setting::boolean(DELETES, "Whether tombstones and delete events delete rows. They do by default with record_key."),
        Setting::boolean(TRUNCATES, "Whether a truncate event empties the table, or is skipped with a warning. It empties it by default if the sink upserts and deletes."),
        Setting::string(TRIGGERS, "Whether the target's triggers and foreign keys run. By default they are skipped if the sink upserts change events.")
            .one_of(&["skip", "fire"]),
        Setting::string(EVOLUTION, "Whether tables and columns are created and widened.")
            .one_of(&["basic", "none", "validate-only"])
            .notes(&["validate-only"], "It works as none: the first record that does not fit its table fails.")
            .default("basic"),
        Setting::boolean(CREATES, "Whether missing tables are created, whatever schema.evolution says."),
        Setting::boolean(EVOLVES, "Whether columns are added and widened, whatever schema.evolution says."),
        Setting::list(INCLUDED, "The only fields to write beside the key, as FIELD or TOPIC:FIELD.").alias("fields.whitelist"),
        Setting::list(EXCLUDED, "The fields to leave out, as FIELD or TOPIC:FIELD."),
    ]);
    jdbc::add_to(own.with(database::settings()))
}

pub(super) fn check(settings: &Settings) -> Mistakes {
    let mut mistakes = database::check(settings);
    let (key_mode, mode) = (settings.string(KEY_MODE), settings.spelling(KEY_MODE));
    match (key_mode, settings.list(KEY_FIELDS).len()) {
        ("kafka", 1 | 2 | 4..) => mistakes.add(
            KEY_FIELDS,
            format_args!("If {mode} is kafka, it names three columns: for the topic, the partition and the offset."),
        ),
        ("none", 1..) => mistakes.add(KEY_FIELDS, format_args!("This setting has no effect, because {mode} is none.")),
        _ => {}
    }
    if settings.optional(DELETES) == Some("true") && matches!(key_mode, "kafka" | "none") {
        mistakes.add(
            DELETES,
            format_args!("A delete must name its row, so {mode} must be record_key."),
        );
    }
    // The JDBC sinks have no key by default, and refuse an upsert without one.
    let needs_key = match settings.string(INSERT_MODE) {
        "upsert" => !settings.is_given(KEY_MODE),
        other => other == "update",
    };
    if needs_key && key_mode == "none" {
        mistakes.add(
            INSERT_MODE,
            format_args!("This mode needs a key. Set {mode}."),
        );
    }
    if !settings.list(INCLUDED).is_empty() && !settings.list(EXCLUDED).is_empty() {
        mistakes.add(
            EXCLUDED,
            format_args!("Use either this setting or {INCLUDED}."),
        );
    }
    mistakes
}

impl Options {
    pub fn new(settings: &Settings, default_schema: String) -> Options {
        let flag = |name| settings.optional(name).map(|it| it == "true");
        let list = |name| Vec::from_iter(settings.list(name).into_iter().map(str::to_owned));
        let key_mode = match settings.string(KEY_MODE) {
            "record_key" => KeyMode::RecordKey,
            "record_value" => KeyMode::RecordValue,
            "record_header" => KeyMode::RecordHeader,
            "kafka" => KeyMode::Kafka,
            _ => KeyMode::None,
        };
        let mode = match settings.string(INSERT_MODE) {
            "upsert" => InsertMode::Upsert,
            "insert" => InsertMode::Insert,
            _ => InsertMode::Update,
        };
        let is_basic = settings.string(EVOLUTION) == "basic";
        let deletes = flag(DELETES).unwrap_or(key_mode == KeyMode::RecordKey);
        Options {
            naming: Naming {
                format: TableFormat::parse(settings.string(TABLE_NAME))
                    .expect("the setting was checked"),
                default_schema,
                splits_topics: settings.string(DOTS) == "schema",
                quotes: settings.boolean(QUOTES),
            },
            mode,
            deletes,
            truncates: flag(TRUNCATES).unwrap_or(deletes && mode == InsertMode::Upsert),
            skips_triggers: settings.optional(TRIGGERS).map(|it| it == "skip"),
            zone: jdbc::zone(settings),
            starts_at_end: settings.optional("consumer.override.auto.offset.reset")
                == Some("latest"),
            creates: flag(CREATES).unwrap_or(is_basic),
            evolves: flag(EVOLVES).unwrap_or(is_basic),
            creates_key: mode != InsertMode::Insert || settings.boolean(KEYS_INSERTS),
            key_mode,
            key_fields: match list(KEY_FIELDS) {
                none if none.is_empty() && key_mode == KeyMode::Kafka => {
                    KAFKA_KEY.map(str::to_owned).into()
                }
                names => names,
            },
            included: list(INCLUDED),
            excluded: list(EXCLUDED),
        }
    }

    /// Whether a table keeps the current row of each key, and no history.
    pub fn keeps_rows(&self) -> bool {
        self.mode == InsertMode::Upsert && !matches!(self.key_mode, KeyMode::Kafka | KeyMode::None)
    }

    /// Whether a field beside the key is written.
    pub fn writes(&self, topic: &str, field: &str) -> bool {
        let names = |item: &String| item == field || item.split_once(':') == Some((topic, field));
        (self.included.is_empty() || self.included.iter().any(names))
            && !self.excluded.iter().any(names)
    }
}
