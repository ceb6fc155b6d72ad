//! Settings that work, and leave the node open. They are warnings, because Kafka's defaults are
//! among them, and errors with `ottla.security.strict`. An open listener that nobody has asked for is always an error.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use admin::output::{Lines, command, indented, lines};
use anyhow::{Result, bail};
use broker::BrokerConfig;
use broker::config::{address, is_local_host};
use metadata::SecurityProtocol;
use metadata::configs::validate::base_name;
use security::Principal;

use crate::schemas::SchemasConfig;
use crate::settings::{Origin, Settings, images};

/// Only the owner can use the files and directories that this process creates from now on.
pub fn keep_new_files_private() {
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
}

pub(super) fn check(
    settings: &Settings,
    config: &BrokerConfig,
    schemas: Option<&SchemasConfig>,
    is_strict: bool,
) -> Result<()> {
    let (mut findings, mut open) = (Vec::new(), Vec::new());
    for listener in config
        .listeners
        .iter()
        .filter(|it| !is_local_host(&it.host))
    {
        let (name, at) = (&listener.name, address(&listener.host, listener.port));
        let security = config.security.listener(name);
        if config.is_open(listener) {
            open.push(format!("{name}://{at}"));
        } else if security.tls.is_none() {
            findings.push(format!("the listener {name} has no TLS, so others on the network can read and take over its connections: use SASL_SSL"));
        }
    }
    if !open.is_empty() {
        check_is_asked_for(settings, &open.join(","), is_strict)?;
        // A strict node does not start, so it cannot create a user.
        let first_user = match is_strict {
            true => "; `ottla format --user NAME` creates the first user",
            false => "",
        };
        findings.push(format!(
            "OPEN TO THE NETWORK: whoever can reach {} gets in without a login. To require one, follow \
             docs/operating/security.md{first_user}",
            open.join(" or ")
        ));
    }
    findings.extend(schemas.and_then(|it| it.exposure(config)));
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
            "users need no ACL, so each can act as a node and set passwords. To change that, set \
             authorizer.class.name={}, super.users=User:NAME and allow.everyone.if.no.acl.found=false",
            super::AUTHORIZER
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
    let mut files = secret_files(settings);
    let has_sasl = (config.security.listeners.values()).any(|it| it.sasl.is_some());
    files.extend(pki::Jaas::file().filter(|_| has_sasl));
    for path in files {
        if path
            .metadata()
            .is_ok_and(|it| it.permissions().mode() & 0o006 != 0)
        {
            findings.push(format!(
                "every user of this machine can get at the secrets in {}: run {}",
                path.display(),
                command!("chmod 600 {}", path.display())
            ));
        }
    }
    if is_strict && !findings.is_empty() {
        let findings = indented(findings);
        bail!(Lines(format!(
            "ottla.security.strict=true, and the node is not secure:{findings}"
        )));
    }
    for finding in findings {
        tracing::warn!(target: "ottla::settings::security::exposure", event = "config_warning", "{finding}");
    }
    Ok(())
}

/// Without `listeners`, a voter listens where the others look for it, and the image without settings on all addresses.
fn check_is_asked_for(settings: &Settings, open: &str, is_strict: bool) -> Result<()> {
    let of_image = Origin::Environment(images::ROOT.to_owned());
    let origin = |key| settings.origin(key).filter(|it| **it != of_image);
    let is_asked_for = origin("listeners").is_some()
        || matches!(origin("advertised.listeners"), Some(Origin::Environment(_)));
    // A strict node refuses the listener in any case.
    if is_asked_for || is_strict {
        return Ok(());
    }
    let asking = match settings.origin("listeners") == Some(&of_image) {
        true => "set the variable KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092".to_owned(),
        false => format!("add `-X listeners={open}`"),
    };
    bail!(Lines(lines!(
        "the node would listen on {open}, where everybody on the network gets in without a login, and no setting asks for that\n\
         next: if you trust the network, {asking}; otherwise follow docs/operating/security.md"
    )))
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
    [
        format!(
            "listener.security.protocol.map={}",
            Vec::from_iter(map).join(",")
        ),
        "sasl.enabled.mechanisms=SCRAM-SHA-512".to_owned(),
        "ssl.keystore.location=KEY-AND-CERTIFICATE.pem".to_owned(),
    ]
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
