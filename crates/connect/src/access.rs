//! The paths, variables and hosts that the operator of a worker allows its connectors to use.

use std::io;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

pub(crate) use secrets::Binding;
pub use secrets::Keys;

use crate::Config;

mod secrets;

/// What connectors may use. The default allows no path, no variable, and every host. It has no key, so
/// configurations are stored as they are.
#[derive(Clone, Default)]
#[must_use]
pub struct Access {
    paths: Vec<PathBuf>,
    /// The worker's own secrets.
    forbidden: Vec<PathBuf>,
    /// Files and variables with secrets, each with the hosts that may get them.
    secret_paths: Vec<(PathBuf, Option<String>)>,
    variables: Vec<(String, Option<String>)>,
    hosts: Vec<String>,
    /// The secrets of the connector that has this copy.
    bindings: Vec<Binding>,
    /// The configurations that the operator has written.
    files: Vec<Arc<Config>>,
    keys: Option<Arc<dyn Keys>>,
    needs_signatures: bool,
    machine: Option<Arc<dyn Machine>>,
}

/// The parts of the operating system that [`env::Env`] lacks.
pub trait Machine: Send + Sync + 'static {
    /// The value of an environment variable.
    fn variable(&self, name: &str) -> Option<String>;

    /// The absolute path without symbolic links. The file and its folders need not exist.
    ///
    /// # Errors
    /// Those of the operating system.
    fn real_path(&self, path: &Path) -> io::Result<PathBuf>;

    /// When a file was last written, in microseconds since 1970.
    fn modified_us(&self, _path: &Path) -> Option<u64> {
        None
    }
}

impl Access {
    /// Uses `machine` for variables and links. Without one, there are neither.
    pub fn on(mut self, machine: impl Machine) -> Access {
        self.machine = Some(Arc::new(machine));
        self
    }

    /// Allows a file, or a folder with all that is in it.
    pub fn allow_path(mut self, path: impl Into<PathBuf>) -> Access {
        self.paths.push(path.into());
        self
    }

    /// Keeps a file or a folder from all connectors, also if it is within an allowed folder.
    pub fn forbid_path(mut self, path: impl Into<PathBuf>) -> Access {
        self.forbidden.push(path.into());
        self
    }

    /// Allows a host, and so forbids all that are not allowed. A `*` at the start stands for any text.
    pub fn allow_host(mut self, host: impl Into<String>) -> Access {
        self.hosts.push(host.into().to_ascii_lowercase());
        self
    }

    /// The real path of an allowed file or folder. Open this one, not `path`.
    ///
    /// # Errors
    /// Sentences that say why the path is not allowed.
    pub fn path(&self, path: impl AsRef<Path>) -> Result<PathBuf, String> {
        let path = path.as_ref();
        let real = self.real(path).filter(|it| self.is_within(it, &self.paths));
        let secret_paths = self.secret_paths.iter().map(|it| &it.0);
        let path = path.display();
        match real {
            Some(real) if self.is_within(&real, secret_paths.chain(&self.forbidden)) => Err(
                format!("The path {path} is for secrets, so no connector may copy or change it."),
            ),
            Some(real) => Ok(real),
            None => Err(format!(
                "The path {path} is not allowed. Start the workers with --allow-path and its folder."
            )),
        }
    }

    /// The path without links and without `..`.
    pub(crate) fn real(&self, path: &Path) -> Option<PathBuf> {
        let real = match &self.machine {
            Some(machine) => machine.real_path(path).ok()?,
            None => path.to_owned(),
        };
        (!real.components().any(|it| it == Component::ParentDir)).then_some(real)
    }

    fn is_within<'a>(&self, real: &Path, places: impl IntoIterator<Item = &'a PathBuf>) -> bool {
        let mut places = places.into_iter().filter_map(|it| self.real(it));
        places.any(|it| real.starts_with(it))
    }

    /// See [`Machine::modified_us`].
    pub(crate) fn modified_us(&self, path: &Path) -> Option<u64> {
        self.machine.as_ref()?.modified_us(path)
    }

    /// Checks the name or the address of a host.
    ///
    /// # Errors
    /// Sentences that say why the host is not allowed.
    pub fn host(&self, host: &str) -> Result<(), String> {
        if !self.hosts.is_empty() && !self.hosts.iter().any(|it| is_host(it, host)) {
            return Err(format!(
                "The host {host} is not allowed. Start the workers with --allow-host {host}."
            ));
        }
        self.bindings.iter().try_for_each(|it| it.check(host))
    }

    /// Checks the path of a `file:` URL, or the host of any other.
    ///
    /// # Errors
    /// Sentences that say why the URL is not allowed. They do not quote its password.
    pub fn url(&self, url: &str) -> Result<(), String> {
        let Some((scheme, rest)) = url.trim().split_once("://") else {
            return Err("A URL must start with a scheme, such as https://.".to_owned());
        };
        if scheme.eq_ignore_ascii_case("file") {
            if rest.contains('%') {
                return Err("A file: URL must not contain a percent sign.".to_owned());
            }
            return self.path(rest).map(drop);
        }
        let authority = rest.split(['/', '?', '#']).next().unwrap_or(rest);
        let address = authority.rsplit('@').next().unwrap_or(authority);
        // Parsers of URLs disagree about such characters, so they could find another host.
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
        if authority.contains('\\') || address.is_empty() || !address.chars().all(is_plain) {
            return Err("The URL has no valid host.".to_owned());
        }
        match address.rsplit_once(':') {
            Some((host, port)) if !port.contains(']') => self.host(host),
            _ => self.host(address),
        }
    }
}

/// A `*` at the start of `pattern`, which is in lower case, stands for any text.
fn is_host(pattern: &str, host: &str) -> bool {
    let name = host.trim_matches(['[', ']']).to_ascii_lowercase();
    match pattern.strip_prefix('*') {
        Some(end) => name.ends_with(end),
        None => name == pattern.trim_matches(['[', ']']),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_inside_an_allowed_folder_pass() {
        let access = Access::default().allow_path("/data");
        assert_eq!(access.path("/data/a/b"), Ok("/data/a/b".into()));
        assert_eq!(access.url("file:///data/a"), Ok(()));
        for path in ["/database", "/data/../other", "data/a", ""] {
            assert!(access.path(path).is_err(), "{path}");
        }
        assert!(access.url("file:///data/%2e%2e/other").is_err());
    }

    #[test]
    fn the_host_of_a_url_is_what_follows_the_login() {
        let access = Access::default()
            .allow_host("*.Shop.test")
            .allow_host("::1");
        for url in [
            "https://u:p@a.shop.test:1/x@y",
            "http://[::1]:8",
            "http://[::1]",
        ] {
            assert_eq!(access.url(url), Ok(()), "{url}");
        }
        for url in [
            "https://a.shop.test@other.test/",
            "https://other.test/a.shop.test",
            "https://other.test#a.shop.test",
            "https://other.test\\@a.shop.test",
            "a.shop.test",
        ] {
            assert!(access.url(url).is_err(), "{url}");
        }
    }
}
