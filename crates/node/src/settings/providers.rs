//! `config.providers`: values such as `${env:NAME}`, `${file:PATH:KEY}` and `${dir:PATH:FILE}`, with the three
//! providers that come with Kafka.

use std::collections::BTreeMap;
use std::path::{Component, Path};

use admin::output::{Lines, lines};
use admin::settings_file::read_file;
use anyhow::{Context as _, Result, bail, ensure};
use text::pattern::Pattern;

use super::{Settings, cluster, read_text};

const KEY: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Each has the limit of what it may read.
enum Provider {
    Variables(Option<Pattern>),
    File(Option<String>),
    Directory(Option<String>),
}

/// Replaces the placeholders in the values that are in effect.
pub(super) fn resolve(settings: &mut Settings, variables: &BTreeMap<String, String>) -> Result<()> {
    let mut providers = BTreeMap::new();
    for name in Vec::from_iter(cluster::list(settings, KEY).map(str::to_owned)) {
        let provider = Provider::take(settings, &name)?;
        providers.insert(name, provider);
    }
    for (key, values) in &mut settings.values {
        if let Some((origin, value)) = values.last_mut() {
            let replaced = replace(value, &providers, variables);
            *value = replaced.with_context(|| format!("{key} (from {origin})"))?;
        }
    }
    Ok(())
}

/// As in Kafka, text that names no provider stays as it is.
fn replace(
    text: &str,
    providers: &BTreeMap<String, Provider>,
    variables: &BTreeMap<String, String>,
) -> Result<String> {
    let (mut out, mut end) = (String::new(), 0);
    for found in text::placeholders(text) {
        if let Some(provider) = providers.get(found.provider) {
            let (path, key) = found.place.split_once(':').unwrap_or(("", found.place));
            out += &text[end..found.start];
            out += &provider.get(Path::new(path), key, variables)?;
            end = found.start + found.text.len();
        }
    }
    Ok((out + &text[end..]).trim().to_owned())
}

impl Provider {
    /// Takes the keys of the provider out of the settings. Those that remain are unknown keys.
    fn take(settings: &mut Settings, name: &str) -> Result<Provider> {
        let mut take = |key: &str| {
            let mut values = settings.values.remove(&format!("{KEY}.{name}.{key}"))?;
            values.pop().map(|(_, value)| value)
        };
        let class = take("class").with_context(|| format!("{KEY}.{name}.class is missing"))?;
        Ok(match class.strip_prefix(PACKAGE) {
            Some("EnvVarConfigProvider") => {
                let pattern = take("param.allowlist.pattern");
                let pattern = pattern.map(|it| Pattern::trusted(&it).map_err(anyhow::Error::msg));
                let context = || format!("{KEY}.{name}.param.allowlist.pattern");
                Provider::Variables(pattern.transpose().with_context(context)?)
            }
            Some("FileConfigProvider") => Provider::File(take("param.allowed.paths")),
            Some("DirectoryConfigProvider") => Provider::Directory(take("param.allowed.paths")),
            _ => bail!(Lines(lines!(
                "{KEY}.{name}.class={class}: Ottla loads no Java classes\n\
                 next: use {PACKAGE}FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider"
            ))),
        })
    }

    fn get(&self, path: &Path, key: &str, variables: &BTreeMap<String, String>) -> Result<String> {
        match self {
            Provider::Variables(allowed) => {
                ensure!(
                    allowed.as_ref().is_none_or(|it| it.matches(key)),
                    "the variable {key} does not match allowlist.pattern"
                );
                let value = variables.get(key).cloned();
                value.with_context(|| format!("the variable {key} is not set"))
            }
            Provider::File(allowed) => {
                check_path(path, allowed.as_deref())?;
                let found = read_file(path)?.into_iter().rfind(|(name, _)| name == key);
                let value = found.map(|(_, value)| value);
                value.with_context(|| format!("{} has no key {key}", path.display()))
            }
            Provider::Directory(allowed) => {
                let file = path.join(key);
                check_path(&file, allowed.as_deref())?;
                read_text(&file)
            }
        }
    }
}

fn check_path(path: &Path, allowed: Option<&str>) -> Result<()> {
    let Some(allowed) = allowed.filter(|it| !it.is_empty()) else {
        return Ok(());
    };
    let mut roots = allowed.split(',').map(str::trim);
    ensure!(
        roots.any(|root| !root.is_empty() && path.starts_with(root))
            && path.components().all(|it| it != Component::ParentDir),
        "{} is not in allowed.paths",
        path.display()
    );
    Ok(())
}
