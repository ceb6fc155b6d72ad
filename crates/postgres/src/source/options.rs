//! The settings of the source in the form that it uses.

use std::collections::BTreeMap;
use std::time::Duration;

use connect::{Settings, Str};
use regex::Regex;

use super::columns::ColumnRules;
use super::filter::{Filter, is_in, patterns};
use super::mapping::Modes;
use super::names::Names;
use super::settings::{NAME_BYTES_MAX, OVERRIDES, PREFIX, SERVER_NAME, SIGNALS, SLOT, SNAPSHOT};
use crate::database;

pub(super) struct Options {
    pub prefix: Str,
    pub database: Str,
    pub slot: String,
    pub publication: String,
    pub advances_slot: bool,
    pub tables: Filter,
    pub schemas: Filter,
    pub columns: ColumnRules,
    pub names: Names,
    pub modes: Modes,
    pub snapshots: Snapshots,
    pub streams: bool,
    /// The table of signals, as `SCHEMA.TABLE`.
    pub signals: Option<String>,
    pub placeholder: String,
    /// Whether the TOAST values that an update has not changed are read from the table.
    pub reads_large_values: bool,
    /// `event.converting.failure.handling.mode`.
    pub on_odd_value: String,
    /// Whether the user has chosen that a month is a number of days.
    pub accepts_months: bool,
    pub writes_tombstones: bool,
    pub skips_unchanged: bool,
    pub transaction_topic: Option<Str>,
    /// The codes of the operations that get no events.
    skipped: Vec<String>,
    /// Whether the user has chosen that the rows of truncated and dropped tables stay in the topics.
    pub accepts_removals: bool,
    pub query_limit: Option<Duration>,
}

pub(super) struct Snapshots {
    pub at_first: bool,
    pub at_each_start: bool,
    pub after_lost_slot: bool,
    /// Whether a table is copied again when its rows change outside the WAL.
    pub repeats: bool,
    tables: Vec<Regex>,
    pub queries: BTreeMap<String, String>,
    pub silence_limit: Option<Duration>,
    pub chunk_rows_max: u64,
}

impl Options {
    pub fn new(settings: &Settings) -> Options {
        let prefix = settings
            .optional(PREFIX)
            .unwrap_or_else(|| settings.string(SERVER_NAME));
        let default_name = default_name(prefix);
        let name = |setting| {
            settings
                .optional(setting)
                .unwrap_or(&default_name)
                .to_owned()
        };
        let text = |setting| settings.string(setting).to_owned();
        let limit = |default_ms| {
            let ms = settings
                .optional_int("database.query.timeout.ms")
                .unwrap_or(default_ms);
            (ms > 0).then(|| Duration::from_millis(ms as u64))
        };
        let mode = settings.string(SNAPSHOT);
        let configured = |name| {
            let name = format!("snapshot.mode.configuration.based.{name}");
            (mode == "configuration_based").then(|| settings.boolean(&name))
        };
        let mut skipped = Vec::from_iter(
            settings
                .list("skipped.operations")
                .into_iter()
                .map(str::to_owned),
        );
        let truncates = settings.optional("truncate.handling.mode");
        // Debezium's consumers and transforms may not expect an event without a row.
        let given = |name| {
            settings
                .given()
                .find(|(it, _)| *it == name)
                .map_or("", |(_, it)| it)
        };
        let has_own_format = given("connector.class").to_lowercase().contains("source")
            && given("transforms").is_empty();
        if !settings.is_given("skipped.operations")
            && (!has_own_format || truncates == Some("skip"))
        {
            skipped.push("t".to_owned());
        }
        skipped.retain(|it| it != "t" || truncates != Some("include"));
        let queries = settings.family(&format!("{OVERRIDES}.")).into_iter();
        let names = Names::new(settings, prefix);
        Options {
            prefix: prefix.into(),
            database: settings.string(database::NAME).into(),
            slot: name(SLOT),
            publication: name("publication.name"),
            advances_slot: settings.boolean("flush.lsn.source")
                && settings.string("lsn.flush.mode") != "manual",
            tables: Filter::new(settings, "table"),
            schemas: Filter::new(settings, "schema"),
            columns: ColumnRules::new(settings).expect("the settings were checked"),
            modes: Modes {
                decimals: text("decimal.handling.mode"),
                times: text("time.precision.mode"),
                binary: text("binary.handling.mode"),
                hstore_is_map: settings.string("hstore.handling.mode") == "map",
                interval_is_text: settings.string("interval.handling.mode") == "string",
                money_digits: 2,
            },
            snapshots: Snapshots {
                at_first: configured("snapshot.data")
                    .unwrap_or(!matches!(mode, "no_data" | "never" | "schema_only")),
                at_each_start: mode == "always",
                after_lost_slot: configured("snapshot.on.data.error")
                    .unwrap_or(mode == "when_needed"),
                repeats: settings.string("snapshot.repeat.mode") != "never",
                tables: patterns(settings.optional("snapshot.include.collection.list")),
                queries: queries
                    .map(|(table, sql)| (table.to_owned(), sql.trim_end_matches(';').to_owned()))
                    .collect(),
                silence_limit: limit(600_000),
                chunk_rows_max: settings.int("incremental.snapshot.chunk.size") as u64,
            },
            streams: configured("start.stream").unwrap_or(mode != "initial_only"),
            signals: settings
                .optional(SIGNALS)
                .filter(|it| !it.is_empty())
                .map(|it| it.replace('"', "")),
            placeholder: text("unavailable.value.placeholder"),
            reads_large_values: settings.string("unavailable.value.mode") == "read",
            on_odd_value: text("event.converting.failure.handling.mode"),
            accepts_months: settings.is_given("interval.handling.mode"),
            writes_tombstones: settings.boolean("tombstones.on.delete"),
            skips_unchanged: settings.boolean("skip.messages.without.change"),
            transaction_topic: (settings.boolean("provide.transaction.metadata")).then(|| {
                names
                    .join(&[prefix, settings.string("topic.transaction")])
                    .into()
            }),
            accepts_removals: skipped.iter().any(|it| it == "t")
                && (settings.is_given("skipped.operations") || truncates.is_some()),
            skipped,
            names,
            query_limit: limit(30_000),
        }
    }

    /// The tables in which a sink keeps its offsets are never read, because storing their changes would change them again.
    pub fn reads(&self, schema: &str, table: &str) -> bool {
        !table.starts_with("ottla_connect_")
            && self.schemas.admits(schema)
            && self.tables.admits(&format!("{schema}.{table}"))
    }

    pub fn has_signals_in(&self, schema: &str, table: &str) -> bool {
        self.signals
            .as_ref()
            .is_some_and(|it| *it == format!("{schema}.{table}"))
    }

    /// Whether the topic of `SCHEMA.TABLE` shall have the rows that are older than its changes.
    pub fn copies(&self, table: &str) -> bool {
        let Snapshots {
            at_first, tables, ..
        } = &self.snapshots;
        *at_first && (tables.is_empty() || is_in(tables, table))
    }

    /// Whether a truncation and a snapshot would give the topic of `SCHEMA.TABLE` all its rows, and no others.
    pub fn can_clear(&self, table: &str) -> bool {
        !self.skips("t") && self.copies(table) && !self.overrides(table)
    }

    /// Whether the snapshots of `SCHEMA.TABLE` have a user's query, which can leave out rows that changes have.
    pub fn overrides(&self, table: &str) -> bool {
        self.snapshots.queries.contains_key(table)
    }

    pub fn skips(&self, operation: &str) -> bool {
        self.skipped.iter().any(|it| it == operation)
    }
}

/// The name of the slot and of the publication, unless a setting gives another.
pub(crate) fn default_name(prefix: &str) -> String {
    let mut name = format!("ottla_{}", prefix.to_lowercase().replace(['.', '-'], "_"));
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}
