//! Keeps the files from which connectors take secrets apart from those that connectors copy or write.
//!
//! [`Access`](crate::Access) does that for the paths of `--allow-secrets`. A file within `--allow-path` can have
//! either use, and the other connectors decide which.

use std::path::{Path, PathBuf};

use env::Env;

use super::{Layout, variables};
use crate::worker::Shared;
use crate::{Config, Mistakes, Reach, Worker};

/// The real paths that a connector names, each with its setting.
#[derive(Default)]
struct Files {
    secrets: Vec<(String, PathBuf)>,
    data: Vec<(String, PathBuf)>,
}

/// The files that `config` would copy or change, although a connector takes secrets from them. That can be a
/// stopped one, or `config` itself.
pub(crate) fn exposed_by<E: Env>(shared: &Shared<E>, name: &str, config: &Config) -> Mistakes {
    let (own, mut mistakes) = (files(&shared.worker, config), Mistakes::default());
    if own.data.is_empty() {
        return mistakes;
    }
    let mut secrets = vec![(name.to_owned(), own.secrets)];
    secrets.extend(of_others(shared, name).map(|(other, it)| (other, it.secrets)));
    for (other, secrets) in secrets {
        for (setting, path) in shared_paths(&own.data, &secrets) {
            mistakes.add(
                setting,
                format_args!(
                    "The connector {other} takes a secret or a certificate from {path}, so no connector may \
                     copy or change it."
                ),
            );
        }
    }
    mistakes
}

/// The files from which `config` would take secrets, although another connector copies or changes them.
pub(crate) fn exposed_to_others<E: Env>(
    shared: &Shared<E>,
    name: &str,
    config: &Config,
) -> Mistakes {
    let (own, mut mistakes) = (files(&shared.worker, config), Mistakes::default());
    if own.secrets.is_empty() {
        return mistakes;
    }
    for (other, theirs) in of_others(shared, name) {
        for (setting, path) in shared_paths(&own.secrets, &theirs.data) {
            mistakes.add(
                setting,
                format_args!(
                    "The connector {other} copies or changes {path}. Move the secret into a folder of \
                     --allow-secrets."
                ),
            );
        }
    }
    mistakes
}

fn shared_paths<'a>(
    own: &'a [(String, PathBuf)],
    others: &[(String, PathBuf)],
) -> impl Iterator<Item = (&'a str, std::path::Display<'a>)> {
    (own.iter())
        .filter(|(_, path)| others.iter().any(|(_, other)| other == path))
        .map(|(setting, path)| (setting.as_str(), path.display()))
}

fn of_others<E: Env>(shared: &Shared<E>, name: &str) -> impl Iterator<Item = (String, Files)> {
    let mut others = shared.configs.read(|it| it.connectors.clone());
    others.remove(name);
    others.into_iter().map(|(other, stored)| {
        let opened = stored.unseal(&shared.worker.access);
        let config = opened.as_ref().map_or(&stored.config, |it| &it.config);
        (other, files(&shared.worker, config))
    })
}

/// It needs no valid configuration, because a connector with a mistake still has its secrets.
fn files<E: Env>(worker: &Worker<E>, config: &Config) -> Files {
    let mut files = Files::default();
    let real = |setting: String, path: &str| Some((setting, worker.access.real(Path::new(path))?));
    for (name, value) in config {
        let paths = variables::files(value).filter_map(|it| real(name.clone(), it));
        files.secrets.extend(paths);
    }
    let Ok((layout, _)) = Layout::of(worker, config) else {
        return files;
    };
    for section in layout.sections() {
        let part = layout.part(&layout.config, section);
        let (settings, _) = section.definition.parse_partly(&part, &[]);
        for (name, path) in settings.given().filter(|(_, it)| !it.is_empty()) {
            let list = match section.definition.find(name) {
                Some(it) if it.reach != Some(Reach::Path) => continue,
                Some(it) if it.credential.is_some() => &mut files.secrets,
                _ => &mut files.data,
            };
            let setting = format!("{}{}", section.prefix, settings.spelling(name));
            list.extend(real(setting, path));
        }
    }
    files
}
