//! Keeps secrets out of responses and messages, and restores them when a user sends a mask back.

use connect_data::settings::{Credential, Kind};
use env::Env;

use super::Layout;
use super::variables::{self, is_placeholder};
use crate::{Config, Error, Mistakes, Reach, Setting};

pub(crate) const MASK: &str = "********";
/// A shorter text would be found in too many words. It is hidden only where a message quotes it.
const FOUND_ANYWHERE_BYTES_MIN: usize = 4;
/// Shorter values in the query of a URL are common words, and stay in messages.
const TOKEN_BYTES_MIN: usize = 8;

/// What responses show in place of each value that contains a secret.
pub(crate) fn masks<E: Env>(layout: &Layout<'_, E>, config: &Config) -> Config {
    let masked = |(name, value): (&String, &String)| {
        let shown = mask(layout.setting(name)?, value);
        (shown != *value).then(|| (name.clone(), shown))
    };
    config.iter().filter_map(masked).collect()
}

pub(crate) fn mask(setting: &Setting, value: &str) -> String {
    if setting.kind == Kind::Password && !value.is_empty() && !is_placeholder(value) {
        return MASK.to_owned();
    }
    let mut shown = value.to_owned();
    if setting.reach == Some(Reach::Url) {
        for password in passwords_in_urls(value).filter(|it| !is_placeholder(it)) {
            shown = shown.replace(&format!(":{password}@"), &format!(":{MASK}@"));
            shown = shown.replace(&format!("word={password}"), &format!("word={MASK}"));
        }
        if let Some((start, query)) = split_at_query(&shown) {
            let masked = query.split('&').map(|it| match split_parameter(it) {
                (name, value) if is_literal(value) => format!("{name}{MASK}"),
                _ => it.to_owned(),
            });
            shown = format!("{start}?{}", Vec::from_iter(masked).join("&"));
        }
    }
    shown
}

/// Any parameter can be a token, except those of JDBC, whose names are known.
fn split_at_query(url: &str) -> Option<(&str, &str)> {
    (url.split_once('?')).filter(|_| !url.trim_start().starts_with("jdbc:"))
}

/// The name with its `=`, and the value. A parameter without a name is all value.
fn split_parameter(parameter: &str) -> (&str, &str) {
    let is_named = |end: &usize| !parameter[*end..].trim_matches('=').is_empty();
    let end = parameter.find('=').map(|it| it + 1);
    parameter.split_at(end.filter(is_named).unwrap_or(0))
}

/// Whether `value` is more than one placeholder of the worker or of a plugin.
fn is_literal(value: &str) -> bool {
    let is_one = value.starts_with("${") && value.find('}') == Some(value.len() - 1);
    !value.is_empty() && !is_one
}

fn values_in_query(url: &str) -> impl Iterator<Item = &str> {
    let query = split_at_query(url).map_or("", |(_, query)| query);
    query.split('&').map(|it| split_parameter(it).1)
}

/// Those in a login, and those in a parameter, as JDBC has them.
fn passwords_in_urls(urls: &str) -> impl Iterator<Item = &str> {
    let in_logins = urls.split("://").skip(1).filter_map(|rest| {
        let (login, _) = rest.split('/').next()?.rsplit_once('@')?;
        Some(login.split_once(':')?.1)
    });
    let in_parameters = urls
        .split("assword=")
        .skip(1)
        .filter_map(|rest| rest.split('&').next());
    in_logins.chain(in_parameters.filter(|it| !it.is_empty()))
}

/// The stored configuration that a request changes.
pub(crate) struct Former<'a, E: Env> {
    pub config: &'a Config,
    pub layout: Layout<'a, E>,
}

/// Replaces the masks in `config` with the stored secrets. That is refused if the connector or a host
/// changes, because the secret would be sent to a system that it was not meant for.
pub(crate) fn unmask<E: Env>(
    layout: &Layout<'_, E>,
    config: &mut Config,
    old: Option<&Former<'_, E>>,
) -> Mistakes {
    let mut mistakes = Mistakes::default();
    let mut restored = Vec::new();
    for (name, value) in config.iter_mut().filter(|(_, it)| it.contains(MASK)) {
        let Some(setting) = layout.setting(name) else {
            continue;
        };
        match old.and_then(|it| it.config.get(name)) {
            Some(old) if old == value => {}
            Some(old) if mask(setting, old) == *value => {
                value.clone_from(old);
                restored.push(name.clone());
            }
            _ if *value == MASK && setting.kind == Kind::Password
                || passwords_in_urls(value).any(|it| it == MASK)
                || setting.reach == Some(Reach::Url)
                    && values_in_query(value).any(|it| it == MASK) =>
            {
                mistakes.add(
                    name,
                    "This is a mask, and no stored secret fits it. Send the secret itself.",
                );
            }
            _ => {}
        }
    }
    if let Some(changed) = old.and_then(|it| changed_target(layout, config, it)) {
        for name in restored {
            mistakes.add(
                name,
                format!("Send this secret again, because {changed} changes."),
            );
        }
    }
    mistakes
}

/// A setting that differs, and that says which system gets the secrets, or how that system is recognized.
///
/// A host that was ignored and now counts has changed too. Otherwise a user could switch to a converter without a
/// registry, change the URL, and switch back.
fn changed_target<'a, E: Env>(
    layout: &Layout<'_, E>,
    new: &'a Config,
    old: &'a Former<'_, E>,
) -> Option<&'a String> {
    let is_target = |layout: &Layout<'_, E>, name: &str| {
        name == "connector.class"
            || layout.setting(name).is_some_and(|it| match it.reach {
                Some(Reach::Path) => it.credential.is_some(),
                other => other.is_some(),
            })
    };
    let has_changed = |name: &&String| {
        is_target(layout, name)
            && (new.get(*name) != old.config.get(*name) || !is_target(&old.layout, name))
    };
    new.keys().chain(old.config.keys()).find(has_changed)
}

/// Whether `new` sends the same variables and files to the same systems as `old`, and shows them nowhere.
pub(crate) fn has_same_secrets<E: Env>(
    layout: &Layout<'_, E>,
    new: &Config,
    old: &Former<'_, E>,
) -> bool {
    let is_kept = |(name, value): (&String, &String)| {
        old.config.get(name) == Some(value)
            && (layout.working(name))
                .is_none_or(|(_, it)| variables::check_stays_secret(it, value).is_ok())
    };
    let mut with_placeholders = new.iter().filter(|(_, it)| variables::has_any(it));
    new == old.config
        || changed_target(layout, new, old).is_none() && with_placeholders.all(is_kept)
}

/// Whether a configuration takes anything from the worker's variables or from its files with secrets.
pub(crate) fn uses_worker_secrets<E: Env>(layout: &Layout<'_, E>, config: &Config) -> bool {
    let has_key_file = |section: &super::Section| {
        let part = layout.part(config, section);
        let (settings, _) = section.definition.parse_partly(&part, &[]);
        let mut given = (settings.given()).filter_map(|(name, _)| section.definition.find(name));
        given.any(|it| it.credential == Some(Credential::KeyFile))
    };
    config.values().any(|it| variables::has_any(it)) || layout.sections().any(has_key_file)
}

/// Removes the secrets of one configuration from messages.
#[derive(Clone, Default)]
pub(crate) struct Redactor {
    /// Each text and its replacement. Longer texts come first, because they can contain shorter ones.
    hidden: Vec<(String, String)>,
}

impl Redactor {
    pub fn hide(&mut self, secret: &str, replacement: &str) {
        if secret.is_empty() {
            return;
        }
        self.hidden
            .push((format!("{secret:?}"), format!("{replacement:?}")));
        if secret.len() >= FOUND_ANYWHERE_BYTES_MIN {
            let escaped = format!("{secret:?}");
            for form in [secret, &escaped[1..escaped.len() - 1]] {
                self.hidden.push((form.to_owned(), replacement.to_owned()));
            }
        }
        self.hidden
            .sort_by_key(|(it, _)| std::cmp::Reverse(it.len()));
    }

    pub fn hide_logins(&mut self, urls: &str) {
        let tokens =
            values_in_query(urls).filter(|it| it.len() >= TOKEN_BYTES_MIN && is_literal(it));
        (passwords_in_urls(urls).chain(tokens)).for_each(|secret| self.hide(secret, MASK));
    }

    /// One pass, so that a replacement is not searched again.
    pub fn text(&self, mut rest: &str) -> String {
        let mut shown = String::new();
        while let Some(first) = rest.chars().next() {
            let found = self.hidden.iter().find(|(it, _)| rest.starts_with(it));
            let length = found.map_or(first.len_utf8(), |(it, _)| it.len());
            shown.push_str(found.map_or(&rest[..length], |(_, replacement)| replacement));
            rest = &rest[length..];
        }
        shown
    }

    pub fn error(&self, error: &Error) -> Error {
        Error::new(error.kind(), self.text(error.message()))
    }

    pub fn mistakes(&self, mut mistakes: Mistakes) -> Mistakes {
        for mistake in &mut mistakes.0 {
            mistake.message = self.text(&mistake.message);
        }
        mistakes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_of_a_url_is_masked() {
        let url = Setting::string("url", "").reaches(Reach::Url);
        assert_eq!(
            mask(
                &url,
                "https://u:p@ss@a:1/x:y@z,https://b:2,http://v:${env:P}@c"
            ),
            "https://u:********@a:1/x:y@z,https://b:2,http://v:${env:P}@c"
        );
        assert_eq!(
            mask(&url, "jdbc:postgresql://a/b?password=p;w&user=u"),
            "jdbc:postgresql://a/b?password=********&user=u"
        );
    }

    #[test]
    fn the_values_in_a_query_are_masked() {
        let url = Setting::string("url", "").reaches(Reach::Url);
        assert_eq!(
            mask(
                &url,
                "https://a/b?sig=x=&id=${key}&t=${env:T}&u=x${key}&dG9rZW4="
            ),
            "https://a/b?sig=********&id=${key}&t=${env:T}&u=********&********"
        );
    }

    #[test]
    fn messages_lose_secrets_also_where_they_are_quoted() {
        let mut redactor = Redactor::default();
        redactor.hide("hun\"ter", MASK);
        redactor.hide("on", "${env:A}");
        assert_eq!(
            redactor.text(r#"hun"ter, "a hun\"ter", "on", only"#),
            r#"********, "a ********", "${env:A}", only"#
        );
    }
}
