//! Settings that work, and leave the node open. They are warnings, because Kafka's defaults are
//! among them, and errors with `ottla.security.strict`.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Result, bail};
use broker::BrokerConfig;
use broker::config::{address, is_local_host};
use metadata::SecurityProtocol;
use metadata::configs::validate::base_name;
use security::Principal;

use crate::settings::{Origin, Settings};

/// Only the owner can use the files and directories that this process creates from now on.
pub(crate) fn keep_new_files_private() {
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
}

pub(super) fn check(settings: &Settings, config: &BrokerConfig, is_strict: bool) -> Result<()> {
    let mut findings = Vec::new();
    for listener in config
        .listeners
        .iter()
        .filter(|it| !is_local_host(&it.host))
    {
        let (name, at) = (&listener.name, address(&listener.host, listener.port));
        let security = config.security.listener(name);
        if config.is_open(listener) {
            let mut lines = securing_lines(config).join("\n    ");
            // A strict node does not start, so it cannot create a user, and it needs ACLs, too.
            let first_user = match is_strict {
                true => {
                    lines += &format!("\n    {}", acl_lines());
                    "`ottla format --user NAME` creates the first user"
                }
                false => "first run `ottla user create NAME`",
            };
            findings.push(format!(
                "OPEN TO THE NETWORK: whoever can reach {at} gets in without a login. To require one, set\n    \
                 {lines}\n  {first_user}; docs/operating/security.md has the rest"
            ));
        } else if security.tls.is_none() {
            findings.push(format!("the listener {name} has no TLS, so others on the network can read and take over its connections: use SASL_SSL"));
        }
    }
    let has_users = config
        .listeners
        .iter()
        .any(|it| !is_local_host(&it.host) && config.security.listener(&it.name).authenticates());
    if has_users
        && config
            .security
            .authorizer
            .as_ref()
            .is_none_or(|it| it.allow_everyone_if_no_acl_found)
    {
        findings.push(format!(
            "users need no ACL, so each can act as a node and set passwords. To change that, set\n    {}",
            acl_lines()
        ));
    }
    let authorizer = config.security.authorizer.as_ref();
    if authorizer.is_some_and(|it| it.super_users.contains(&Principal::ANONYMOUS)) {
        findings.push("whoever gets in without a login may do everything: take User:ANONYMOUS out of super.users".to_owned());
    }
    for (key, value) in settings.effective() {
        if base_name(&key) == "ssl.endpoint.identification.algorithm" && value.trim().is_empty() {
            findings.push(format!(
                "any certificate of the authority passes for that of a node: set {key}=https"
            ));
        }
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
    for line in findings.iter().flat_map(|finding| finding.lines()) {
        // The indented lines are settings to copy, so no field follows them.
        match line.starts_with(' ') {
            true => tracing::warn!("{line}"),
            false => tracing::warn!(event = "config_warning", "{line}"),
        }
    }
    Ok(())
}

/// The settings that make users need ACLs.
fn acl_lines() -> String {
    format!(
        "authorizer.class.name={}\n    super.users=User:NAME\n    allow.everyone.if.no.acl.found=false",
        super::AUTHORIZER
    )
}

/// The settings that make the open listeners require a login. The map replaces the old one, so it has all listeners.
pub(crate) fn securing_lines(config: &BrokerConfig) -> [String; 3] {
    let map = config.listeners.iter().map(|it| {
        let protocol = match (
            config.is_open(it),
            config.security.listener(&it.name).protocol(),
        ) {
            (true, _) | (_, SecurityProtocol::SaslSsl) => "SASL_SSL",
            (_, SecurityProtocol::SaslPlaintext) => "SASL_PLAINTEXT",
            (_, SecurityProtocol::Ssl) => "SSL",
            (_, SecurityProtocol::Plaintext) => "PLAINTEXT",
        };
        format!("{}:{protocol}", it.name)
    });
    login_lines(map)
}

fn secret_files(settings: &Settings) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for (key, value) in settings.effective() {
        if base_name(&key) == "ssl.keystore.location" {
            files.insert(value.trim().into());
        }
        for (origin, _) in settings.layers(&key).filter(|_| super::is_secret(&key)) {
            if let Origin::File(path, _) = origin {
                files.insert(path.clone());
            }
        }
    }
    files
}

/// The three settings that require a login. `map` has entries such as `NAME:SASL_SSL`.
pub(crate) fn login_lines(map: impl IntoIterator<Item = String>) -> [String; 3] {
    [
        format!(
            "listener.security.protocol.map={}",
            Vec::from_iter(map).join(",")
        ),
        "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
        "ssl.keystore.location=KEY-AND-CERTIFICATE.pem".to_owned(),
    ]
}
