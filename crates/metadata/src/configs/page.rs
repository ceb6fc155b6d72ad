//! Writes `docs/reference/settings.md`.

use std::fmt::Write as _;

use super::{ConfigKey, Scope, Status, Update, keys};

const HEAD: &str = "\
# Settings

<!-- Written by `cargo xtask settings` from crates/metadata/src/configs/table; do not edit. -->

This page lists all settings of Apache Kafka 4.3, and those that only Ottla has (`ottla.…`). Types, defaults and valid
values are Kafka's. `ottla config explain KEY` describes a setting and shows the value that is in effect.

| Status | |
|---|---|
| works | the setting works as in Kafka |
| in part | the setting works, with the exception that is described |
| no effect | the setting is accepted and ignored; a node that has it in its configuration logs a warning |
| refused | only the default is accepted, because Ottla does not have the feature |

A node does not start if its configuration file has a key that is not listed here. `serve --lenient` ignores such keys.
";

const SECTIONS: [(Scope, &str, &str); 4] = [
    (
        Scope::Topic,
        "Topics",
        "Set them with `ottla topic create --config`, `ottla topic alter --set` or `ottla config set --topic`. The \
         default of a topic is the value of the broker.",
    ),
    (
        Scope::Broker,
        "Brokers",
        "Set them in the configuration file, in the environment or with `-X`. Settings that can be changed *at runtime* \
         can also be set with `ottla config set --broker` or `--all-brokers`.",
    ),
    (
        Scope::Group,
        "Groups",
        "Set them with `ottla config set --group`.",
    ),
    (
        Scope::ClientMetrics,
        "Client metrics",
        "Settings of subscriptions to the metrics of clients.",
    ),
];

#[must_use]
pub fn page() -> String {
    let mut text = HEAD.to_owned();
    for (scope, title, intro) in SECTIONS {
        let keys = keys(scope);
        let count = |wanted: fn(Status) -> bool| {
            let matching = keys.iter().filter(|key| wanted(key.status));
            matching.count()
        };
        let _ = write!(
            text,
            "\n## {title}\n\n{intro}\n\nOf {} settings {} work, {} work in part, {} have no effect and {} are refused.\n\n",
            keys.len(),
            count(|status| status == Status::Implemented),
            count(|status| matches!(status, Status::Partly(_))),
            count(|status| matches!(status, Status::NoEffect(_))),
            count(|status| matches!(status, Status::Refused(_))),
        );
        text.push_str("| Key | Type | Default | Values | Changes | What it does | Status |\n");
        text.push_str("|---|---|---|---|---|---|---|\n");
        for key in keys {
            row(&mut text, scope, key);
        }
    }
    text
}

fn row(text: &mut String, scope: Scope, key: &ConfigKey) {
    let code = |text: &str| match text {
        "" => String::new(),
        text => format!("`{}`", text.replace('|', "\\|")),
    };
    let default = match key.default {
        _ if key.is_required => "required".to_owned(),
        None => "none".to_owned(),
        Some("") => "empty".to_owned(),
        Some(default) => code(default),
    };
    let changes = match (scope, key.update) {
        (Scope::Broker, Update::ReadOnly) => "at start",
        (Scope::Broker, Update::PerBroker) => "at runtime, for one broker",
        _ => "at runtime",
    };
    let status = match key.status {
        Status::Implemented => "works".to_owned(),
        Status::Partly(why) => format!("**in part**: {why}"),
        Status::NoEffect(why) => format!("**no effect**: {why}"),
        Status::Refused(why) => format!("**refused**: {why}"),
    };
    // Writing to a String cannot fail.
    let _ = writeln!(
        text,
        "| `{}` | {} | {default} | {} | {changes} | {} | {status} |",
        key.name,
        key.kind.to_string().to_lowercase(),
        code(&key.valid.to_string()),
        key.doc,
    );
}
