//! Guesses from its name what a setting is for that no plugin reads.

use super::{Kind, Setting, suggestion};

const SECRET_WORDS: [&str; 12] = [
    "pass",
    "pwd",
    "secret",
    "token",
    "jaas",
    "credential",
    "user.info",
    "authorization",
    ".key",
    "apikey",
    "_key",
    "url",
];

/// The parts of the names of passwords, TLS settings, masks and filters.
const PROTECTIVE_WORDS: [&str; 16] = [
    "passw",
    "ssl",
    "tls",
    "encrypt",
    "mask",
    "column.",
    "include",
    "exclude",
    "whitelist",
    "blacklist",
    "filter",
    "skipped",
    "overrides",
    "transform",
    "predicate",
    "negate",
];

/// Whether the value of a setting with this name could be a secret.
#[must_use]
pub fn looks_secret(name: &str) -> bool {
    has_any(name, &SECRET_WORDS)
}

/// Whether an unknown `name` seems meant to protect data, or is near a `known` setting that does.
pub(super) fn looks_protective(name: &str, known: &[Setting]) -> bool {
    let is_near = |other: &str| {
        let length = match other.ends_with('.') {
            true => name.floor_char_boundary(other.len()),
            false => name.len(),
        };
        !suggestion(&name[..length], [other]).is_empty()
    };
    let mut others = known.iter().flat_map(|setting| {
        let names = std::iter::once(&setting.name).chain(&setting.aliases);
        names.filter(|it| setting.kind == Kind::Password || has_any(it, &PROTECTIVE_WORDS))
    });
    has_any(name, &PROTECTIVE_WORDS) || others.any(|it| is_near(it))
}

fn has_any(name: &str, words: &[&str]) -> bool {
    let name = name.to_ascii_lowercase();
    words.iter().any(|it| name.contains(it))
}
