//! The settings that the converters share, which have Confluent's names.

use connect_data::settings::Reach;
use connect_data::{Definition, Error, Mistakes, Part, Setting, Settings};
use registry_http::{HttpOptions, Registry, Secret};

const URL: &str = "schema.registry.url";
const LOGIN: &str = "basic.auth.user.info";
const OWN_SCHEMAS: &str = "Records are written with their own schemas.";
const KEY_STRATEGY: &str = "key.subject.name.strategy";
const VALUE_STRATEGY: &str = "value.subject.name.strategy";
const STRATEGIES: [&str; 3] = [
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

pub(crate) fn definition() -> Definition {
    let strategy = |name| {
        Setting::string(name, "How subjects are named.")
            .one_of(&STRATEGIES)
            .default(STRATEGIES[0])
    };
    Definition::new([
        // Responses show this setting, so it must not hold a password.
        Setting::string(
            URL,
            "The URLs of the registry's nodes, with commas between them.",
        )
        .required()
        .reaches(Reach::Url)
        .check(|urls| match urls.contains('@') {
            true => Err(format!("Put the user and the password into {LOGIN}.")),
            false => Ok(()),
        }),
        Setting::string("basic.auth.credentials.source", "Where the login is.")
            .alias("schema.registry.basic.auth.credentials.source")
            .one_of(&["USER_INFO"])
            .default("USER_INFO"),
        Setting::password(LOGIN, "The login for the registry, as USER:PASSWORD.")
            .alias("schema.registry.basic.auth.user.info")
            .check(|login| match login.contains(':') {
                true => Ok(()),
                false => Err("Write it as USER:PASSWORD.".to_owned()),
            }),
        Setting::boolean(
            "auto.register.schemas",
            "Whether a new schema is registered, or must exist.",
        )
        .default(true),
        Setting::boolean("use.latest.version", OWN_SCHEMAS).refuses(&["true"], OWN_SCHEMAS),
        strategy(KEY_STRATEGY),
        strategy(VALUE_STRATEGY),
        Setting::boolean(
            "connect.meta.data",
            "Whether schemas get attributes such as connect.name.",
        )
        .default(true),
        Setting::boolean(
            "scrub.invalid.names",
            "Whether _ replaces the characters that the format's names cannot have.",
        )
        .default(false),
        Setting::boolean(
            "ignore.default.for.nullables",
            "Whether a null stays if its optional schema has a default.",
        )
        .default(false),
    ])
    .harmless(
        &["schemas.enable"],
        "Only JsonConverter writes schemas into records.",
    )
    .harmless(
        &["converter.type"],
        "The worker tells a converter what it converts.",
    )
    .harmless(
        &[
            "schemas.cache.config",
            "max.schemas.per.subject",
            "latest.cache.size",
            "latest.cache.ttl.sec",
        ],
        "The cache has room for 1,000 schemas.",
    )
    .harmless(
        &["latest.compatibility.strict", "id.compatibility.strict"],
        "Records are written with their own schemas.",
    )
    .harmless(
        &["normalize.schemas"],
        "The converter always writes the same text for a schema.",
    )
    .harmless(
        &[
            "http.connect.timeout.ms",
            "http.read.timeout.ms",
            "max.retries",
            "retries.wait.ms",
            "retries.max.wait.ms",
        ],
        "The task retries while the registry is down.",
    )
    .lacks(
        &[
            "use.schema.id",
            "use.schema.guid",
            "use.latest.with.metadata",
            "schema.format",
            "propagate.schema.tags",
        ],
        OWN_SCHEMAS,
    )
    .lacks(
        &["key.schema.id.", "value.schema.id."],
        "The converter writes the id before the data. It also reads it from a header.",
    )
    .lacks(
        &[
            "key.subject.name.strategy.",
            "value.subject.name.strategy.",
            "subject.name.strategy.",
        ],
        "The strategies of the converter have no settings.",
    )
    .lacks(
        &["schema.registry.ssl."],
        "The worker trusts the authorities of its machine.",
    )
    .lacks(
        &["bearer.auth.", "schema.registry.bearer.auth."],
        "Log in with basic.auth.user.info.",
    )
    .lacks(
        &["proxy.host", "proxy.port", "schema.registry.proxy."],
        "The worker connects to the registry directly.",
    )
    .lacks(
        &["rule.", "context.name.strategy"],
        "The converter has no rules and no contexts.",
    )
}

/// A client that has not connected yet.
pub(crate) fn registry(settings: &Settings) -> Result<Registry, Mistakes> {
    let login = settings.optional(LOGIN).and_then(|it| it.split_once(':'));
    let mut options = HttpOptions::default();
    options.login = login.map(|(user, password)| (user.to_owned(), Secret::new(password)));
    registry_http::connect_with(settings.string(URL), &options)
        .map_err(|error| Mistakes::of(URL, format_args!("The value is invalid: {error}.")))
}

#[derive(Clone, Copy)]
pub(crate) struct Options {
    pub(crate) is_key: bool,
    pub(crate) strategy: Strategy,
    pub(crate) registers: bool,
    pub(crate) has_metadata: bool,
    pub(crate) scrubs_names: bool,
    pub(crate) keeps_nulls: bool,
}

/// What the name of a subject is made of.
#[derive(Clone, Copy)]
pub(crate) enum Strategy {
    Topic,
    Record,
    TopicAndRecord,
}

impl Options {
    /// `name`, if it has only the characters that Avro and Protobuf allow, or if others may be replaced.
    pub(crate) fn valid_name(self, name: &str, format: &str) -> connect_data::Result<String> {
        let mut valid = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
        if valid.chars().next().is_none_or(|it| it.is_ascii_digit()) {
            valid.insert(0, '_');
        }
        if valid != name && !self.scrubs_names {
            return Err(Error::bad_record(format_args!(
                "{format} does not allow the name {name:?}; set the converter's scrub.invalid.names=true"
            )));
        }
        Ok(valid)
    }

    pub(crate) fn new(settings: &Settings, part: Part) -> Result<Options, Mistakes> {
        let strategy = match part {
            Part::Key => settings.string(KEY_STRATEGY),
            Part::Value => settings.string(VALUE_STRATEGY),
            Part::Header => {
                return Err(Mistakes::of(
                    URL,
                    "This converter converts only keys and values, not headers.",
                ));
            }
        };
        Ok(Options {
            is_key: part == Part::Key,
            strategy: match STRATEGIES.iter().position(|it| *it == strategy) {
                Some(1) => Strategy::Record,
                Some(2) => Strategy::TopicAndRecord,
                _ => Strategy::Topic,
            },
            registers: settings.boolean("auto.register.schemas"),
            has_metadata: settings.boolean("connect.meta.data"),
            scrubs_names: settings.boolean("scrub.invalid.names"),
            keeps_nulls: settings.boolean("ignore.default.for.nullables"),
        })
    }
}
