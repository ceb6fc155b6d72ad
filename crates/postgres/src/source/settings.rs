//! The settings of the source. They have Debezium's names, and each of Debezium's works, is noted as harmless,
//! or is refused with its reason. [`super::options`] reads them.

use connect::{Definition, Mistakes, Setting, Settings};

use super::columns::{self, ColumnRules};
use super::filter::check_patterns;
use super::names::is_legal_in_topic;
use crate::database;

pub(super) const PREFIX: &str = "topic.prefix";
pub(super) const SERVER_NAME: &str = "database.server.name";
pub(super) const SLOT: &str = "slot.name";
pub(super) const AUTOCREATE: &str = "publication.autocreate.mode";
pub(super) const VIA_ROOT: &str = "publish.via.partition.root";
pub(super) const TABLES: &str = "table.include.list";
pub(super) const SNAPSHOT: &str = "snapshot.mode";
pub(super) const OVERRIDES: &str = "snapshot.select.statement.overrides";
pub(super) const SIGNALS: &str = "signal.data.collection";
pub(super) const IDENTITIES: &str = "replica.identity.autoset.values";

/// PostgreSQL cuts longer names.
pub(super) const NAME_BYTES_MAX: usize = 63;
const DAY_MS: i64 = 86_400_000;
const ADJUSTMENTS: &[&str] = &["none", "avro", "avro_unicode"];
const JAVA: &str = "It names a class of Java, which this worker cannot load.";

pub(super) fn definition() -> Definition {
    let definition = Definition::new(tables())
        .with(slot())
        .with(snapshots())
        .with(values())
        .with(events())
        .with(database::settings());
    refused(harmless(definition))
}

pub(super) fn check(settings: &Settings) -> Mistakes {
    let mut mistakes = database::check(settings);
    if settings
        .optional(PREFIX)
        .or(settings.optional(SERVER_NAME))
        .is_none()
    {
        mistakes.add(PREFIX, "This setting is required.");
    }
    if let Err(more) = ColumnRules::new(settings) {
        mistakes.add_all("", more);
    }
    let statements = settings.family(&format!("{OVERRIDES}."));
    for table in settings.list(OVERRIDES) {
        if statements.iter().all(|(name, _)| *name != table) {
            mistakes.add(
                OVERRIDES,
                format_args!("The setting {OVERRIDES}.{table} is missing."),
            );
        }
    }
    for (table, _) in statements {
        if !settings.list(OVERRIDES).contains(&table) {
            let name = format!("{OVERRIDES}.{table}");
            mistakes.add(
                name,
                format_args!("It has no effect, because {OVERRIDES} does not list {table}."),
            );
        }
    }
    mistakes
}

fn patterns(name: &'static str, doc: &'static str) -> Setting {
    Setting::list(name, doc).check(check_patterns)
}

fn time_ms(name: &'static str, doc: &'static str) -> Setting {
    Setting::long(name, doc).range(0, DAY_MS)
}

fn tables() -> Vec<Setting> {
    vec![
        Setting::string(
            PREFIX,
            "The start of the topics' names, which are PREFIX.SCHEMA.TABLE. It is required.",
        )
        .check(check_prefix),
        Setting::string(SERVER_NAME, "The older name of topic.prefix.")
            .check(check_prefix)
            .notes(&[], "It counts only if topic.prefix is missing."),
        patterns(
            TABLES,
            "Regular expressions for the SCHEMA.TABLE to read. The default is all.",
        )
        .alias("table.whitelist"),
        patterns(
            "table.exclude.list",
            "Regular expressions for the SCHEMA.TABLE to leave out.",
        )
        .alias("table.blacklist"),
        patterns(
            "schema.include.list",
            "Regular expressions for the schemas to read. The default is all.",
        )
        .alias("schema.whitelist"),
        patterns(
            "schema.exclude.list",
            "Regular expressions for the schemas to leave out.",
        )
        .alias("schema.blacklist"),
        patterns(
            "column.include.list",
            "Regular expressions for the SCHEMA.TABLE.COLUMN in values. The default is all.",
        )
        .alias("column.whitelist"),
        patterns(
            "column.exclude.list",
            "Regular expressions for the SCHEMA.TABLE.COLUMN to leave out of values.",
        )
        .alias("column.blacklist"),
        patterns(
            "column.mask.",
            "Replaces texts: column.mask.with.N.chars, or column.mask.hash[.v2].ALGORITHM.with.salt.SALT.",
        ),
        patterns(
            "column.truncate.to.",
            "Cuts texts and bytes: column.truncate.to.N.chars.",
        ),
        patterns(
            "column.propagate.source.type",
            "The columns whose schemas name their type in PostgreSQL.",
        ),
        patterns(
            "datatype.propagate.source.type",
            "The same for the columns of each SCHEMA.TABLE.TYPE.",
        ),
        Setting::string(
            "message.key.columns",
            "Other keys than the primary ones, as in public.a:x,y;public.b:z.",
        )
        .check(|text| columns::parse_keys(text).map(drop)),
        Setting::list(
            IDENTITIES,
            "The replica identities to give tables, as in public.a:FULL,public.b:INDEX name.",
        )
        .check(|text| super::publication::parse_identities(text).map(drop)),
        Setting::int(
            "guardrail.collections.max",
            "The most tables to read. With 0 there is no limit.",
        )
        .range(0, i32::MAX.into())
        .default(0),
        Setting::string(
            "guardrail.collections.limit.action",
            "What more tables cause.",
        )
        .one_of(&["warn", "fail"])
        .default("warn"),
    ]
}

fn slot() -> Vec<Setting> {
    vec![
        Setting::string(SLOT, "The replication slot, which no other connector may use. The default is ottla_PREFIX.").check(check_slot),
        Setting::boolean("slot.failover", "Whether standbys synchronize the slot. It needs PostgreSQL 17.").default(false),
        Setting::boolean("slot.drop.on.stop", "It must be false.").default(false).refuses(&["true"],
            "A task also stops when it moves to another worker, and would lose changes each time. Drop the slot when you delete the connector."),
        Setting::string("slot.stream.params", "With origin=none, replicated changes are left out. It needs PostgreSQL 16.")
            .check(|text| demand(matches!(text, "" | "origin=none" | "origin=any"), "The source takes only origin=none and origin=any, because other options of pgoutput change its protocol.")),
        Setting::string("lsn.flush.mode", "With manual, the source never advances the slot.")
            .one_of(&["connector", "connector_and_driver", "manual"]).default("connector"),
        Setting::boolean("flush.lsn.source", "With false, the source never advances the slot.").default(true),
        Setting::string("offset.mismatch.strategy", "The source always checks the slot against its offset.")
            .refuses(&["trust_slot", "trust_greater_lsn"], "It would skip changes in silence. To go on from the slot, set the connector's offset through the REST API.")
            .one_of(&["trust_offset", "no_validation"])
            .notes(&["no_validation"], "The source checks the slot nevertheless, and fails if it is ahead of the offset."),
        Setting::string("publication.name", "The publication. The default is ottla_PREFIX.").check(check_length),
        Setting::string(AUTOCREATE, "With all_tables, the source keeps the chosen tables in a publication that it has created, and with filtered in any. no_tables only creates it, and disabled does nothing.")
            .one_of(&["all_tables", "filtered", "no_tables", "disabled"]).default("all_tables"),
        Setting::boolean(VIA_ROOT, "Whether a new publication shows the partitions of a table as that table.").default(false),
        Setting::string("plugin.name", "The server's output plugin.")
            .one_of(&["pgoutput", "decoderbufs", "wal2json", "wal2json_rds", "wal2json_streaming", "wal2json_rds_streaming"])
            .notes(&["decoderbufs", "wal2json", "wal2json_rds", "wal2json_streaming", "wal2json_rds_streaming"],
                "The source uses pgoutput, which is a part of PostgreSQL, and writes the same events. It needs a publication.")
            .default("pgoutput"),
        time_ms("database.query.timeout.ms", "How long a query may stay without a response. The default is 30 s for the catalog and 10 minutes for a snapshot. With 0 there is no limit."),
    ]
}

fn snapshots() -> Vec<Setting> {
    vec![
        Setting::string(SNAPSHOT, "When the existing rows are copied.")
            .refuses(&["custom"], JAVA)
            .one_of(&["initial", "no_data", "always", "initial_only", "when_needed", "configuration_based", "never", "schema_only", "exported"])
            .default("initial"),
        Setting::boolean("snapshot.mode.configuration.based.snapshot.data", "With configuration_based, whether the first start copies the rows.").default(false),
        Setting::boolean("snapshot.mode.configuration.based.start.stream", "With configuration_based, whether changes are read.").default(false),
        Setting::boolean("snapshot.mode.configuration.based.snapshot.on.data.error", "With configuration_based, whether a lost slot starts a new snapshot.").default(false),
        Setting::string("snapshot.repeat.mode", "Whether a table is copied again when its rows change outside the WAL, or only gets a warning.")
            .one_of(&["when_needed", "never"]).default("when_needed"),
        patterns("snapshot.include.collection.list", "Regular expressions for the SCHEMA.TABLE to copy. The default is all that are read."),
        Setting::list(OVERRIDES, "The tables whose snapshots have queries of their own."),
        Setting::string("snapshot.select.statement.overrides.", "The query for the snapshot of a SCHEMA.TABLE."),
        Setting::int("incremental.snapshot.chunk.size", "The most rows that one statement of a snapshot reads. Large rows and a slow server make it read fewer.")
            .range(1, i32::MAX.into()).default(16_384),
        time_ms("snapshot.delay.ms", "The pause before the first snapshot.").default(0),
        time_ms("streaming.delay.ms", "With more than 0, changes wait for the end of the first snapshot, and then this long.").default(0),
        Setting::string("snapshot.locking.mode", "Each statement of a snapshot takes the lock that a SELECT takes.")
            .refuses(&["custom"], JAVA).one_of(&["shared", "none", "minimal", "minimal_percona", "extended", "exclusive"])
            .notes(&[], "It has no effect. Each statement of a snapshot takes the lock that a SELECT takes."),
        Setting::string("snapshot.query.mode", "It must be select_all.").refuses(&["custom"], JAVA).one_of(&["select_all"]),
        Setting::string(SIGNALS, "The SCHEMA.TABLE whose new rows are signals, such as execute-snapshot."),
        Setting::list("signal.enabled.channels", "It must be source.").check(|list| {
            demand(list.split(',').all(|it| matches!(it, "" | "source")), "The source reads signals only from the table in signal.data.collection, where they have a place among the changes.")
        }),
        Setting::list("notification.enabled.channels", "The progress of snapshots is in the log and the status.")
            .notes(&[], "The progress of snapshots is in the log and the task's status.")
            .check(|list| demand(list.split(',').all(|it| matches!(it, "" | "log" | "jmx")), "The source sends no notifications. The gauge snapshot_tables in its status counts the tables to copy.")),
    ]
}

fn values() -> Vec<Setting> {
    vec![
        Setting::string("decimal.handling.mode", "The type for numeric and money.").one_of(&["precise", "double", "string"]).default("precise"),
        Setting::string("time.precision.mode", "The types for dates, times and timestamps.")
            .refuses(&["structured"], "Use isostring, which also holds all values.")
            .one_of(&["adaptive", "adaptive_time_microseconds", "connect", "isostring", "microseconds", "nanoseconds"]).default("adaptive"),
        Setting::string("interval.handling.mode", "The type for interval: microseconds, or ISO 8601.").one_of(&["numeric", "string"]).default("numeric"),
        Setting::string("binary.handling.mode", "The type for bytea.").one_of(&["bytes", "base64", "base64-url-safe", "hex"]).default("bytes"),
        Setting::string("hstore.handling.mode", "The type for hstore.").one_of(&["json", "map"]).default("json"),
        Setting::int("money.fraction.digits", "The decimals of money. The default is that of the server's lc_monetary.").range(0, 10),
        Setting::string("unavailable.value.mode", "Whether a TOAST value that an update has not changed is read from the table, or becomes a placeholder.")
            .one_of(&["read", "placeholder"]).default("read"),
        Setting::string("unavailable.value.placeholder", "What stands for such a value if it is not read.")
            .alias("toasted.value.placeholder").check(|text| demand(!text.is_empty(), "It must not be empty.")).default(crate::toast::PLACEHOLDER),
        Setting::string("event.converting.failure.handling.mode", "Whether a value that its schema cannot hold becomes a null with a warning, a null without one, or a bad record.")
            .one_of(&["warn", "skip", "fail"]).default("warn"),
        Setting::string("schema.name.adjustment.mode", "How the names of schemas are made valid for Avro.").one_of(ADJUSTMENTS).default("none"),
        Setting::string("field.name.adjustment.mode", "How the names of fields are made valid for Avro.").one_of(ADJUSTMENTS).default("none"),
        Setting::boolean("sanitize.field.names", "The older form of field.name.adjustment.mode=avro.").default(false),
    ]
}

fn events() -> Vec<Setting> {
    vec![
        Setting::boolean("tombstones.on.delete", "Whether a tombstone follows each delete.").default(true),
        Setting::list("skipped.operations", "The operations without events: c, u, d, t, or none. The default is none, and t with Debezium's class or with transforms.").check(check_operations),
        Setting::string("truncate.handling.mode", "The older way to ask for truncate events.").one_of(&["skip", "include"]),
        Setting::boolean("skip.messages.without.change", "Whether an update that changes no included column gets no event. It needs REPLICA IDENTITY FULL.").default(false),
        Setting::boolean("provide.transaction.metadata", "Whether events name their transaction, and a topic has its start and end.").default(false),
        Setting::string("topic.transaction", "The end of that topic's name.").check(check_prefix).default("transaction"),
        time_ms("heartbeat.interval.ms", "The time between heartbeats. With 0 there are none.").default(0),
        Setting::string("heartbeat.action.query", "A statement that runs with each heartbeat."),
        Setting::string("topic.heartbeat.prefix", "The topic of heartbeats is this and topic.prefix.")
            .alias("heartbeat.topics.prefix").check(check_prefix).default("__debezium-heartbeat"),
        Setting::string("topic.heartbeat.name", "The whole name of that topic.").check(|text| if text.is_empty() { Ok(()) } else { check_prefix(text) }),
        Setting::string("topic.delimiter", "What stands between the parts of a topic's name.").check(check_prefix).default("."),
        Setting::string("topic.naming.strategy", "SchemaUnicodeTopicNamingStrategy writes other letters than ASCII's as _uXXXX, and not as _.")
            .one_of(&[
                "io.debezium.schema.SchemaTopicNamingStrategy", "io.debezium.schema.DefaultTopicNamingStrategy",
                "io.debezium.schema.SchemaUnicodeTopicNamingStrategy", "io.debezium.schema.DefaultUnicodeTopicNamingStrategy",
            ])
            .default("io.debezium.schema.SchemaTopicNamingStrategy"),
    ]
}

fn harmless(definition: Definition) -> Definition {
    definition
        .harmless(
            &["max.batch.size", "max.queue.size", "max.queue.size.in.bytes", "poll.interval.ms", "poll.dispatch.interval.ms", "query.fetch.size",
                "snapshot.fetch.size", "topic.cache.size", "status.update.interval.ms"],
            "The source passes changes on as they arrive, and bounds its memory by itself.",
        )
        .harmless(
            &["snapshot.max.threads", "snapshot.max.threads.multiplier", "legacy.snapshot.max.threads", "snapshot.isolation.mode", "snapshot.tables.order.by.row.count",
                "incremental.snapshot.", "snapshot.lock.timeout.ms", "read.only", "snapshot.mode.configuration.based.snapshot.schema", "snapshot.mode.configuration.based.snapshot.on.schema.error"],
            "A snapshot reads its tables one by one in short statements, does not wait for locks, and writes nothing to the database.",
        )
        .harmless(
            &["slot.max.retries", "slot.retry.delay.ms", "retriable.restart.connector.wait.ms", "errors.max.retries", "errors.retry.delay.initial.ms"],
            "The worker always tries a failed task again. See errors.retry.delay.max.ms.",
        )
        .harmless(
            &["schema.history.", "database.history", "database.history.", "include.schema.changes", "include.schema.comments", "database.server.id",
                "database.include.list", "database.whitelist", "database.allowPublicKeyRetrieval", "database.exclude.list", "database.blacklist",
                "include.query", "table.filter.excluded.cache.size"],
            "It belongs to Debezium's connectors for other databases.",
        )
        .harmless(&["schema.refresh.mode"], "The source reads the columns of a table whenever they change.")
        .harmless(&["table.ignore.builtin"], "PostgreSQL does not publish its own tables.")
        .harmless(&["include.unknown.datatypes"], "The source always includes such columns, as strings.")
        .harmless(&["event.processing.failure.handling.mode"], "The setting errors.tolerance decides about bad records.")
        .harmless(&["message.prefix.exclude.list"], "The source reads no messages of pg_logical_emit_message.")
        .harmless(&["xmin.fetch.interval.ms"], "The field source.xmin stays null.")
        .harmless(
            &["custom.metric.tags", "statistics.metrics.enabled", "internal.advanced.metrics.enable", "custom.sanitize.pattern"],
            "The worker has its own metrics, and hides secrets by itself.",
        )
        .harmless(&["openlineage.", "extended.headers.enabled"], "The source reports no lineage, and adds no headers for it. The rows are the same.")
}

fn refused(definition: Definition) -> Definition {
    definition
        .lacks(
            &["converters", "post.processors", "database.connection.factory.class", "snapshot.mode.custom.name", "snapshot.locking.mode.custom.name",
                "snapshot.query.mode.custom.name", "snapshot.custom.class", "sourceinfo.struct.maker", "transaction.metadata.factory"],
            JAVA,
        )
        .lacks(&["signal."], "The source reads signals only from the table in signal.data.collection.")
        .lacks(&["notification."], "The source sends no notifications. The gauge snapshot_tables in its status counts the tables to copy.")
        .lacks(&["message.prefix.include.list"], "The source reads no messages of pg_logical_emit_message. Write them to a table.")
        .lacks(&["source.struct.version"], "The field source has the form of Debezium 3.")
        .lacks(&["transaction.topic"], "Set topic.transaction, which is the end of that topic's name.")
        .lacks(
            &["driver.", "database.options", "database.currentSchema", "database.targetServerType", "database.loadBalanceHosts", "database.socketFactory",
                "database.gssEncMode", "database.channelBinding", "database.requireAuth", "database.authenticationPluginClassName"],
            "It belongs to Java's driver. The source logs in to one server, as the other settings database.* say.",
        )
        .lacks(&["database.initial.statements"], "The source depends on the settings of its sessions. Set others with ALTER ROLE ... SET.")
}

fn check_prefix(prefix: &str) -> Result<(), String> {
    demand(
        !prefix.is_empty() && prefix.chars().all(is_legal_in_topic),
        "It must consist of ASCII letters, digits, '.', '_' and '-'.",
    )
}

fn check_slot(name: &str) -> Result<(), String> {
    let is_legal = name
        .chars()
        .all(|it| matches!(it, 'a'..='z' | '0'..='9' | '_'));
    demand(
        is_legal,
        "It may contain only lower-case letters, digits and '_'.",
    )
    .and(check_length(name))
}

fn check_length(name: &str) -> Result<(), String> {
    demand(
        (1..=NAME_BYTES_MAX).contains(&name.len()),
        "It must have 1 to 63 bytes.",
    )
}

fn check_operations(list: &str) -> Result<(), String> {
    let are_known = list
        .split(',')
        .all(|it| matches!(it.trim(), "c" | "u" | "d" | "t"));
    demand(
        are_known || matches!(list, "none" | ""),
        "It must be none, or a list of c, u, d and t.",
    )
}

fn demand(is_met: bool, rule: &str) -> Result<(), String> {
    is_met.then_some(()).ok_or_else(|| rule.to_owned())
}
