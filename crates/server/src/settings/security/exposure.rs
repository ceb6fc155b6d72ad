//! Settings that work, and leave the node open. They are warnings, because Kafka's defaults are
//! among them, and errors with `ottla.security.strict`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Result, bail};
use broker::BrokerConfig;
use metadata::configs::validate::base_name;

use crate::settings::cluster::address;
use crate::settings::{Origin, Settings};

/// The key under which a node tells `ottla cluster health` about its open listeners.
pub(crate) const OPEN_LISTENERS: &str = "ottla.security.open.listeners";

/// Only the owner can use the files and directories that this process creates from now on.
pub(crate) fn keep_new_files_private() {
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
}

pub(super) fn check(settings: &Settings, config: &mut BrokerConfig, is_strict: bool) -> Result<()> {
    let (mut findings, mut open) = (Vec::new(), Vec::new());
    let is_local =
        |host: &str| host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
    for listener in config.listeners.iter().filter(|it| !is_local(&it.host)) {
        let (name, at) = (&listener.name, address(&listener.host, listener.port));
        let security = config.security.listener(name);
        if !security.authenticates() {
            open.push(format!("{name}://{at}"));
            findings.push(format!(
                "OPEN TO THE NETWORK: whoever can reach {at} gets in without a login. To require one, set\n    \
                 listener.security.protocol.map={name}:SASL_SSL\n    \
                 sasl.enabled.mechanisms=SCRAM-SHA-512\n    \
                 ssl.keystore.location=KEY-AND-CERTIFICATE.pem\n  \
                 after `ottla user create NAME`; docs/operating/security.md has the rest"
            ));
        } else if security.tls.is_none() {
            findings.push(format!("the listener {name} has no TLS, so others on the network can read and take over its connections: use SASL_SSL"));
        }
    }
    let has_users = config
        .listeners
        .iter()
        .any(|it| !is_local(&it.host) && config.security.listener(&it.name).authenticates());
    if has_users
        && config
            .security
            .authorizer
            .as_ref()
            .is_none_or(|it| it.allow_everyone_if_no_acl_found)
    {
        findings.push("a user needs no rule to act as a node or to set passwords: set authorizer.class.name, and not allow.everyone.if.no.acl.found".to_owned());
    }
    for path in secret_files(settings) {
        if path
            .metadata()
            .is_ok_and(|it| it.permissions().mode() & 0o006 != 0)
        {
            findings.push(format!(
                "every user of this machine can get at the secrets in {0}: run `chmod 600 {0}`",
                path.display()
            ));
        }
    }
    if is_strict && !findings.is_empty() {
        bail!(
            "ottla.security.strict=true, and the node is not secure:\n  {}",
            findings.join("\n  ")
        );
    }
    findings
        .iter()
        .for_each(|finding| tracing::warn!("{finding}"));
    if !open.is_empty() {
        config
            .static_configs
            .insert(OPEN_LISTENERS.to_owned(), open.join(","));
    }
    Ok(())
}

fn secret_files(settings: &Settings) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for (key, value) in settings.effective() {
        if base_name(&key) == "ssl.keystore.location" {
            files.insert(value.trim().into());
        }
        for (origin, _) in settings.layers(&key).filter(|_| super::is_secret(&key)) {
            if let Origin::File(path) = origin {
                files.insert(path.clone());
            }
        }
    }
    files
}
