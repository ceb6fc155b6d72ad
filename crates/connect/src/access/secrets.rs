//! The variables and files with secrets, the hosts that may get them, and the key of the stored secrets.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{Access, is_host};
use crate::Config;

/// Encrypts the secrets of configurations, and signs the rest. Each error is whole sentences.
pub trait Keys: Send + Sync + 'static {
    /// Encrypts `secret`. The result opens only together with the same `context`.
    ///
    /// # Errors
    /// There is no key, and none can be made.
    fn seal(&self, secret: &[u8], context: &[u8]) -> Result<String, String>;

    /// Reverses [`Keys::seal`].
    ///
    /// # Errors
    /// The key is missing, or `sealed` or `context` has changed.
    fn open(&self, sealed: &str, context: &[u8]) -> Result<Vec<u8>, String>;

    /// Whether `sealed` has the key that [`Keys::seal`] uses.
    fn is_current(&self, sealed: &str) -> bool;

    /// Whether the operator has given this key to all workers of the group.
    fn is_shared(&self) -> bool;
}

/// A secret, and the hosts that may get it.
#[derive(Clone, Debug)]
pub(crate) struct Binding {
    /// The option that allows the secret, such as `--allow-env NAME`.
    option: String,
    /// `None` stands for all hosts that connectors may reach.
    hosts: Vec<Option<String>>,
}

impl Access {
    /// Allows an environment variable, for all hosts that connectors may reach. A `*` at the end stands for any
    /// text. Users of the REST API can use it only if [`Access::allow_host`] limits those hosts.
    pub fn allow_variable(mut self, name: impl Into<String>) -> Access {
        self.variables.push((name.into(), None));
        self
    }

    /// Allows an environment variable for one host, which can start with a `*`.
    pub fn allow_variable_for(mut self, name: impl Into<String>, host: &str) -> Access {
        let host = Some(host.to_ascii_lowercase());
        self.variables.push((name.into(), host));
        self
    }

    /// Allows a file or a folder for keys and `${file:..}`, and keeps it from connectors that copy files.
    /// `host` is as for a variable.
    pub fn allow_secrets(mut self, path: impl Into<PathBuf>, host: Option<&str>) -> Access {
        let host = host.map(str::to_ascii_lowercase);
        self.secret_paths.push((path.into(), host));
        self
    }

    /// States that the operator has written this configuration. It may have placeholders in any setting.
    pub fn trust(mut self, config: Config) -> Access {
        self.files.push(Arc::new(config));
        self
    }

    /// Encrypts the secrets of configurations with `keys` before they are stored.
    pub fn encrypt_with(mut self, keys: impl Keys) -> Access {
        self.keys = Some(Arc::new(keys));
        self
    }

    /// Runs only the connectors that a worker with the same key has stored. Otherwise, whoever may write to the
    /// topic of configurations can do what a user of the REST API can.
    pub fn need_signatures(mut self) -> Access {
        self.needs_signatures = true;
        self
    }

    /// The value of an allowed environment variable.
    ///
    /// # Errors
    /// Sentences that say that the variable is not allowed, or not set.
    pub fn variable(&self, name: &str) -> Result<String, String> {
        self.bound_variable(name).map(|(value, _)| value)
    }

    /// The real path of a file with a key, a certificate or another secret. Open this one, not `path`.
    ///
    /// # Errors
    /// Sentences that say why the path is not allowed.
    pub fn secret_path(&self, path: impl AsRef<Path>) -> Result<PathBuf, String> {
        self.bound_path(path.as_ref()).map(|(real, _)| real)
    }

    pub(crate) fn bound_variable(&self, name: &str) -> Result<(String, Binding), String> {
        let matches = |allowed: &str| match allowed.strip_suffix('*') {
            Some(start) => name.starts_with(start),
            None => name == allowed,
        };
        let allowed = self.variables.iter().filter(|it| matches(&it.0));
        let option = format!("--allow-env {name}");
        let Some(binding) = Binding::new(option, allowed.map(|it| &it.1)) else {
            return Err(format!(
                "The variable {name} is not allowed. Start the workers with --allow-env {name}@HOST."
            ));
        };
        let value = self.machine.as_ref().and_then(|it| it.variable(name));
        let value =
            value.ok_or_else(|| format!("The variable {name} is not set for this worker."))?;
        Ok((value, binding))
    }

    /// There is no binding if the file is only within an allowed path.
    pub(crate) fn bound_path(&self, path: &Path) -> Result<(PathBuf, Option<Binding>), String> {
        let shown = path.display();
        let refusal = || {
            format!(
                "The path {shown} is not allowed. Start the workers with --allow-secrets and its folder."
            )
        };
        let real = self.real(path).ok_or_else(refusal)?;
        if self.is_within(&real, &self.forbidden) {
            return Err(format!("The path {shown} belongs to the worker."));
        }
        let allowed = (self.secret_paths.iter()).filter(|it| self.is_within(&real, [&it.0]));
        let binding = Binding::new(format!("--allow-secrets {shown}"), allowed.map(|it| &it.1));
        match binding.is_some() || self.is_within(&real, &self.paths) {
            true => Ok((real, binding)),
            false => Err(refusal()),
        }
    }

    /// Refuses a secret that a user of the REST API could send to a server of their own.
    pub(crate) fn check_is_bound(&self, binding: &Binding) -> Result<(), String> {
        if self.hosts.is_empty() && binding.hosts.iter().all(Option::is_none) {
            return Err(format!(
                "A user of the REST API could send this secret to any host. Start the workers with {}@HOST, \
                 or limit all connectors with --allow-host.",
                binding.option
            ));
        }
        Ok(())
    }

    /// A copy that allows only the hosts that may get all these secrets.
    pub(crate) fn bound_by(&self, bindings: Vec<Binding>) -> Access {
        let mut access = self.clone();
        access.bindings = bindings;
        access
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &Config> {
        self.files.iter().map(|it| &**it)
    }

    pub(crate) fn keys(&self) -> Option<&dyn Keys> {
        self.keys.as_deref()
    }

    pub(crate) fn needs_signatures(&self) -> bool {
        self.needs_signatures
    }
}

impl Binding {
    /// That of a file which is only within an allowed path.
    pub fn of_data_file(path: &str) -> Binding {
        let (option, hosts) = (format!("--allow-secrets {path}"), vec![None]);
        Binding { option, hosts }
    }

    /// `None` if no option allows the secret.
    fn new<'a>(option: String, hosts: impl Iterator<Item = &'a Option<String>>) -> Option<Binding> {
        let hosts = Vec::from_iter(hosts.cloned());
        (!hosts.is_empty()).then_some(Binding { option, hosts })
    }

    /// An option with a host counts before those without, so `CONNECT_*` does not undo `CONNECT_SHOP@shop`.
    pub(super) fn check(&self, host: &str) -> Result<(), String> {
        let mut named = self.hosts.iter().flatten().peekable();
        if named.peek().is_none() || named.any(|it| is_host(it, host)) {
            return Ok(());
        }
        Err(format!(
            "The host {host} may not get this connector's secret. Start the workers with {}@{host}.",
            self.option
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_with_secrets_are_not_data_and_the_workers_own_are_neither() {
        let access = (Access::default().allow_path("/data"))
            .allow_secrets("/data/keys", None)
            .allow_secrets("/etc/shop", None)
            .forbid_path("/data/own");
        for (path, is_data, is_secret) in [
            ("/data/a", true, true),
            ("/data/keys/a", false, true),
            ("/etc/shop/a", false, true),
            ("/data/own/a", false, false),
            ("/etc/a", false, false),
        ] {
            let found = (access.path(path).is_ok(), access.secret_path(path).is_ok());
            assert_eq!(found, (is_data, is_secret), "{path}");
        }
    }

    #[test]
    fn a_bound_secret_reaches_only_its_hosts() {
        let access = (Access::default().allow_secrets("/keys", None))
            .allow_secrets("/keys/shop", Some("*.Shop.test"));
        let binding = |path: &str| access.bound_path(Path::new(path)).unwrap().1.unwrap();
        assert!(access.check_is_bound(&binding("/keys/a")).is_err());
        let limited = access.clone().allow_host("a");
        assert_eq!(limited.check_is_bound(&binding("/keys/a")), Ok(()));
        let bound = access.bound_by(vec![binding("/keys/shop/a")]);
        assert_eq!(bound.url("https://db.shop.test/"), Ok(()));
        assert!(bound.host("other.test").is_err());
    }
}
