//! Replaces `${env:NAME}`, `${file:PATH}` and `${file:PATH:KEY}` in the values of settings.
//!
//! Only the placeholders are stored. Each start of a task replaces them again, on its own worker.

use std::path::Path;

use connect_data::settings::{Credential, Kind};
use env::{Disk, Env, File, OpenOptions};
use text::placeholders;

use super::secrets::Redactor;
use crate::access::Binding;
use crate::{Access, Reach, Setting};

const FILE_BYTES_MAX: usize = 1 << 20;

/// The text with the values, and the hosts that may get each of them.
pub(super) async fn replace<E: Env>(
    env: &E,
    access: &Access,
    text: &str,
    redactor: &mut Redactor,
) -> Result<(String, Vec<Binding>), String> {
    let (mut replaced, mut end, mut bindings) = (String::new(), 0, Vec::new());
    for found in placeholders(text) {
        let (value, binding) = match found.provider {
            "env" => access.bound_variable(found.place)?,
            "file" => read(env, access, found.place).await?,
            _ => {
                return Err(
                    "A placeholder must be ${env:NAME}, ${file:PATH} or ${file:PATH:KEY}."
                        .to_owned(),
                );
            }
        };
        redactor.hide(value.trim(), found.text);
        replaced.extend([&text[end..found.start], &value]);
        end = found.start + found.text.len();
        bindings.push(binding);
    }
    Ok((replaced + &text[end..], bindings))
}

pub(crate) fn has_any(text: &str) -> bool {
    !placeholders(text).is_empty()
}

/// The files that the placeholders in `text` read.
pub(super) fn files(text: &str) -> impl Iterator<Item = &str> {
    let all = placeholders(text).into_iter();
    all.filter(|it| it.provider == "file")
        .map(|it| path_and_key(it.place).0)
}

/// Checks that the placeholders of `text` go only to the other system. A topic's name or a constant field would
/// show their values to a user of the REST API.
pub(super) fn check_stays_secret(setting: &Setting, text: &str) -> Result<(), String> {
    let all = placeholders(text);
    let Some(first) = all.first() else {
        return Ok(());
    };
    let is_behind_host = || {
        let before = text[..first.start].split_once("://");
        before.is_some_and(|(_, rest)| rest.contains(['/', '?']))
    };
    let is_login = setting.credential == Some(Credential::Login)
        && (setting.reach != Some(Reach::Url) || is_behind_host());
    if is_login || setting.kind == Kind::Password {
        return Ok(());
    }
    Err(format!(
        "Over the REST API, {} works only in the settings for secrets and logins. Write the value itself, or put \
         the connector into a file on the command line of the worker.",
        first.text
    ))
}

/// Whether `text` is one placeholder, and so contains no secret itself.
pub(super) fn is_placeholder(text: &str) -> bool {
    (text.starts_with("${env:") || text.starts_with("${file:"))
        && text.find('}') == Some(text.len() - 1)
}

/// A whole file without its last line end, or one property of it.
async fn read<E: Env>(env: &E, access: &Access, place: &str) -> Result<(String, Binding), String> {
    let (path, key) = path_and_key(place);
    let failed = |why: &dyn std::fmt::Display| format!("The file {path} cannot be read: {why}.");
    let (real, binding) = access.bound_path(Path::new(path))?;
    let binding = binding.unwrap_or_else(|| Binding::of_data_file(path));
    let file = env.disk().open(&real, OpenOptions::READ).await;
    let bytes = file
        .map_err(|it| failed(&it))?
        .read_at(0, FILE_BYTES_MAX + 1)
        .await;
    let bytes = bytes.map_err(|it| failed(&it))?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(failed(&"it is larger than 1 MiB"));
    }
    let Some(key) = key else {
        let text = text::decode(&bytes).map_err(|it| failed(&it))?;
        return Ok((text.trim_end_matches('\n').to_owned(), binding));
    };
    let entries = text::decode_properties(&bytes).and_then(|text| text::properties::parse(&text));
    let entry = entries
        .map_err(|it| failed(&it))?
        .into_iter()
        .rfind(|it| it.key == key);
    let entry = entry.ok_or_else(|| format!("The file {path} has no property {key}."))?;
    Ok((entry.value, binding))
}

fn path_and_key(place: &str) -> (&str, Option<&str>) {
    (place.split_once(':')).map_or((place, None), |(path, key)| (path, Some(key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_secrets_and_logins_take_placeholders_from_the_api() {
        let plain = || Setting::string("a", "");
        let url = plain().login().reaches(Reach::Url);
        for (setting, text, is_allowed) in [
            (plain(), "${topic}", true),
            (plain(), "${topic}-${env:A}", false),
            (plain().login(), "${env:A}", true),
            (Setting::password("a", ""), "Bearer ${file:/a:b}", true),
            (url.clone(), "https://a/${key}?token=${env:A}", true),
            (url.clone(), "https://${env:A}.a/", false),
            (url, "${env:A}", false),
            (plain().reaches(Reach::Url), "https://a/${env:A}", false),
        ] {
            let checked = check_stays_secret(&setting, text);
            assert_eq!(checked.is_ok(), is_allowed, "{text}");
        }
    }
}
