//! What the files of Debezium's and Confluent's JDBC sinks need: their URL, their other settings, and their defaults.

use connect::{Definition, Description, Reach, Setting, Settings};

use super::settings::{
    self, DELETES, DOTS, EVOLUTION, INSERT_MODE, KEY_MODE, KEYS_INSERTS, QUOTES, TRIGGERS,
    TRUNCATES,
};
use crate::database::{HOST, NAME, PASSWORD, PORT, TLS_MODE, USER};
use crate::wire::{Connection, Failure, literal};

pub(super) const ZONE: &str = "use.time.zone";
pub(super) const SEARCH_PATH: &str = "connection.currentSchema";
/// The parameters of a URL that work, and their settings.
const PARAMETERS: [(&str, &str, &str); 7] = [
    ("user", "connection.user", USER),
    ("password", "connection.password", PASSWORD),
    ("sslmode", "connection.sslmode", TLS_MODE),
    (
        "sslrootcert",
        "connection.sslrootcert",
        "database.sslrootcert",
    ),
    ("sslcert", "connection.sslcert", "database.sslcert"),
    ("sslkey", "connection.sslkey", "database.sslkey"),
    ("currentSchema", SEARCH_PATH, SEARCH_PATH),
];
/// The parameters that only tune Java's driver.
const DRIVER_TUNING: [&str; 16] = [
    "connection.ApplicationName",
    "connection.assumeMinServerVersion",
    "connection.autosave",
    "connection.binaryTransfer",
    "connection.characterEncoding",
    "connection.connectTimeout",
    "connection.defaultRowFetchSize",
    "connection.loggerLevel",
    "connection.loginTimeout",
    "connection.preferQueryMode",
    "connection.prepareThreshold",
    "connection.reWriteBatchedInserts",
    "connection.socketTimeout",
    "connection.stringtype",
    "connection.tcpKeepAlive",
    "connection.useUnicode",
];

pub(super) fn dialects() -> [Description; 2] {
    let common = [
        (INSERT_MODE, "insert"),
        (KEY_MODE, "none"),
        (KEYS_INSERTS, "true"),
        (DELETES, "false"),
        (TRUNCATES, "false"),
        (TRIGGERS, "fire"),
        (EVOLUTION, "none"),
    ];
    let dialect = |class, own| {
        let change = |all: Definition, (name, value)| all.change(name, |it| it.default(value));
        Description::new(
            class,
            common
                .into_iter()
                .chain([own])
                .fold(settings::definition(), change),
        )
    };
    [
        dialect(
            "io.debezium.connector.jdbc.JdbcSinkConnector",
            (QUOTES, "false"),
        ),
        dialect(
            "io.confluent.connect.jdbc.JdbcSinkConnector",
            (DOTS, "schema"),
        ),
    ]
}

pub(super) fn add_to(own: Definition) -> Definition {
    let only = |name, value: &'static [&'static str], doc| Setting::string(name, doc).one_of(value);
    let mut all = own
        .with([
            Setting::string("connection.url", "jdbc:postgresql://HOST:PORT/DATABASE, in place of the settings for each part.")
                .reaches(Reach::Url)
                .expands(expand_url),
            Setting::string(SEARCH_PATH, "The search path. Its first schema gets the tables."),
            only("quote.sql.identifiers", &["always", "never"], "Confluent's form of quote.identifiers.")
                .expands(|it| Ok(vec![(QUOTES, (it == "always").to_string())])),
            Setting::string(ZONE, "The zone in which a column without a zone shows an instant, such as Europe/Paris or +05:30. The default is UTC.")
                .alias("database.time_zone").alias("db.timezone"),
            only("dialect.name", &["PostgreSqlDatabaseDialect", ""], "The kind of database."),
            only("timestamp.precision.mode", &["microseconds", "nanoseconds"], "It applies only to timestamp.fields.list."),
            only("date.calendar.system", &["LEGACY", "PROLEPTIC_GREGORIAN"], "The calendar of dates before 1582.")
                .notes(&["LEGACY"], "Dates before 1582 are Gregorian, as in PostgreSQL."),
            only("collection.table.format", &["${table}"], "Use table.name.format."),
            only(
                "collection.naming.strategy",
                &["io.debezium.sink.naming.DefaultCollectionNamingStrategy", "io.debezium.connector.jdbc.naming.DefaultTableNamingStrategy"],
                "The worker cannot load Java's classes. Use table.name.format.",
            )
            .alias("table.naming.strategy"),
            only(
                "column.naming.strategy",
                &["io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy"],
                "The worker cannot load Java's classes. Use the transform ReplaceField.",
            ),
            only(
                "jdbc.credentials.provider.class",
                &["io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider"],
                "The worker cannot load Java's classes. Use ${file:PATH} for a password that changes.",
            ),
            Setting::list("timestamp.fields.list", "Use the transform TimestampConverter.").check(|it| match it.is_empty() {
                true => Ok(()),
                false => Err("Convert such fields with the transform TimestampConverter.".to_owned()),
            }),
        ])
        .change(USER, |it| it.alias("connection.username"))
        .change(NAME, |mut it| {
            // PostgreSQL takes the name of the role in place of an empty one, as Java's driver does.
            it.is_required = false;
            it.default("")
        });
    for (_, alias, name) in PARAMETERS {
        all = all.change(name, |it| it.alias(alias));
    }
    all.harmless(&DRIVER_TUNING, "It tunes Java's driver.")
        .harmless(&["connection.pool.", "connection.provider", "hibernate."], "A task has one connection, and no pool.")
        .harmless(
            &[
                "connection.attempts",
                "connection.backoff.ms",
                "connection.restart.on.errors",
                "flush.max.retries",
                "flush.retry.delay.ms",
                "max.retries",
                "retry.backoff.ms",
            ],
            "A server that is down is always tried again. See errors.retry.delay.max.ms.",
        )
        .harmless(
            &["batch.size", "use.reduction.buffer", "keyed.message.batch.mode", "dialect.postgres.unnest.insert.enabled"],
            "The sink writes the records of a poll together, with the newest one for each key. See consumer.override.max.poll.records.",
        )
        .harmless(&["table.types"], "The sink writes to any table or view that PostgreSQL lets it change.")
        .harmless(&["date.timezone"], "Dates have no time zone.")
        .harmless(&["trim.sensitive.log"], "Errors leave out the rows that violate a constraint.")
        .harmless(&["replace.null.with.default"], "The converter decides that, with its own setting.")
        .harmless(&["dialect.postgres.postgis.schema"], "Geometries other than points are stored as JSON.")
        .harmless(&["dialect.sqlserver.", "dialect.starrocks.", "mssql."], "It is for another kind of database.")
        .harmless(&["openlineage."], "The worker reports no lineage.")
        .lacks(&["string.output.value.column.name"], "Give a plain value its column with the transform HoistField.")
        .lacks(
            &["collection.naming.prefix", "collection.naming.suffix", "collection.naming.style"],
            "Use table.name.format, or the transform RegexRouter.",
        )
        .lacks(&["column.naming.prefix", "column.naming.suffix", "column.naming.style"], "Use the transform ReplaceField.")
        .lacks(&["cloud.events.schema.name.pattern"], "The sink does not unwrap CloudEvents.")
        .lacks(&["connection."], "The sink has no JDBC driver. Use the settings that start with database.")
}

/// An expression for the zone of the setting. `None` for UTC. Java counts an offset to the east, and a zone's name in
/// PostgreSQL to the west, so an offset becomes an interval.
pub(super) fn zone(settings: &Settings) -> Option<String> {
    let name = settings.optional(ZONE)?;
    let offset = name.trim_start_matches("GMT").trim_start_matches("UTC");
    if matches!(offset, "" | "Z" | "Etc/UTC") {
        return None;
    }
    let Some(digits) = offset.strip_prefix(['+', '-']) else {
        return Some(literal(name));
    };
    let split = || {
        digits.split_at_checked(if digits.len() > 2 {
            digits.len() - 2
        } else {
            digits.len()
        })
    };
    let (hours, minutes) = digits
        .split_once(':')
        .or_else(split)
        .unwrap_or((digits, ""));
    Some(format!(
        "INTERVAL {}",
        literal(&format!("{}{hours}:{minutes:0>2}", &offset[..1]))
    ))
}

/// A zone that the server lacks would make each record a bad one.
pub(super) async fn check_zone(
    session: &mut Connection,
    settings: &Settings,
) -> Result<(), Failure> {
    let Some(zone) = zone(settings) else {
        return Ok(());
    };
    let checked = session
        .query(&format!("SELECT now() AT TIME ZONE {zone}"))
        .await;
    checked
        .map(drop)
        .map_err(|it| it.context("the time zone must be like Europe/Paris or +05:30"))
}

fn expand_url(url: &str) -> Result<Vec<(&'static str, String)>, String> {
    let rest = url
        .strip_prefix("jdbc:postgresql://")
        .ok_or("The sink writes only to PostgreSQL, so it must start with jdbc:postgresql://.")?;
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
    if address.contains([',', '@']) {
        return Err("It must name one host, and no login before it.".to_owned());
    }
    let (host, port) = (address
        .rsplit_once(':')
        .filter(|(_, port)| !port.contains(']')))
    .unwrap_or((address, "5432"));
    let mut settings = vec![
        (HOST, host.trim_matches(['[', ']']).to_owned()),
        (PORT, port.to_owned()),
        (NAME, decode(database)?),
    ];
    let mut wants_tls = false;
    for parameter in query.split('&').filter(|it| !it.is_empty()) {
        let (name, value) = parameter.split_once('=').unwrap_or((parameter, "true"));
        match PARAMETERS.iter().find(|it| it.0 == name) {
            Some((.., setting)) => settings.push((setting, decode(value)?)),
            None if name == "ssl" => wants_tls = !value.eq_ignore_ascii_case("false"),
            None if DRIVER_TUNING.contains(&format!("connection.{name}").as_str()) => {}
            None => {
                return Err(format!(
                    "The sink has no JDBC driver, and lacks its parameter {name:.40}."
                ));
            }
        }
    }
    if wants_tls && settings.iter().all(|(name, _)| *name != TLS_MODE) {
        settings.push((TLS_MODE, "verify-full".to_owned()));
    }
    Ok(settings)
}

fn decode(text: &str) -> Result<String, String> {
    let text = text.replace('+', " ");
    let decoded = percent_encoding::percent_decode_str(&text).decode_utf8();
    decoded
        .map(Into::into)
        .map_err(|_| "Its percent escapes must stand for UTF-8.".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(lines: &str) -> Result<Settings, String> {
        let pairs = lines.split_whitespace().filter_map(|it| it.split_once('='));
        let config = pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let [_, confluent] = dialects();
        let settings = confluent
            .definition
            .parse(&config)
            .map_err(|it| it.to_string())?;
        settings::check(&settings)
            .or(settings)
            .map_err(|it| it.to_string())
    }

    #[test]
    fn a_url_stands_for_its_parts() {
        let settings = parse("connection.url=jdbc:postgresql://[::1]/a%20b?user=u&password=p%26&ssl=true&stringtype=unspecified").unwrap();
        let parts =
            [HOST, PORT, NAME, USER, PASSWORD, TLS_MODE, INSERT_MODE].map(|it| settings.string(it));
        assert_eq!(
            parts,
            ["::1", "5432", "a b", "u", "p&", "verify-full", "insert"]
        );
    }

    #[test]
    fn mistakes_do_not_quote_the_url() {
        for (lines, end) in [
            (
                "connection.url=jdbc:mysql://a/b?password=hunter2",
                "must start with jdbc:postgresql://.",
            ),
            (
                "connection.url=jdbc:postgresql://a/b?password=hunter2&sslfactory=x",
                "lacks its parameter sslfactory.",
            ),
            (
                "connection.url=jdbc:postgresql://a/b connection.user=u insert.mode=UPSERT",
                "Set primary.key.mode.",
            ),
        ] {
            let error = parse(lines).unwrap_err();
            assert!(
                error.ends_with(end) && !error.contains("hunter2") && error.lines().count() == 1,
                "{error}"
            );
        }
    }
}
