//! The variables of Bitnami's image for TLS and users. Its default passwords are public, so Ottla has none.

use std::path::{Path, PathBuf};

use admin::output::{Lines, lines};
use anyhow::{Context as _, Result, ensure};
use security::Secret;

use super::{Script, read_named};
use crate::settings::cluster;

/// A variable that starts like this shows that the Compose file is for Bitnami's image.
const SIGNS: [&str; 6] = [
    "KAFKA_CFG_",
    "KAFKA_KRAFT_",
    "KAFKA_TLS_TYPE",
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLIENT_PASSWORDS",
];
const ALIASES: [(&str, &str); 4] = [
    ("KAFKA_KRAFT_CLUSTER_ID", "cluster.id"),
    ("KAFKA_LOGS_DIRS", "log.dirs"),
    ("KAFKA_MAX_MESSAGE_BYTES", "message.max.bytes"),
    ("KAFKA_SEGMENT_BYTES", "log.segment.bytes"),
];
const CONFIG_FOLDERS: [&str; 2] = ["bitnami/kafka/config", "opt/bitnami/kafka/config"];
const TLS_TYPE: &str = "KAFKA_TLS_TYPE";
const CLIENT_AUTH: &str = "KAFKA_TLS_CLIENT_AUTH";
const CLIENT_USERS: &str = "KAFKA_CLIENT_USERS";
const MECHANISMS: &str = "sasl.enabled.mechanisms";
const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

/// The variables and the key with which nodes log in to each other.
struct NodeLogin {
    user: &'static str,
    default_user: &'static str,
    password: &'static str,
    mechanism_key: &'static str,
}

const BROKERS: NodeLogin = NodeLogin {
    user: "KAFKA_INTER_BROKER_USER",
    default_user: "user",
    password: "KAFKA_INTER_BROKER_PASSWORD",
    mechanism_key: "sasl.mechanism.inter.broker.protocol",
};
const CONTROLLERS: NodeLogin = NodeLogin {
    user: "KAFKA_CONTROLLER_USER",
    default_user: "controller_user",
    password: "KAFKA_CONTROLLER_PASSWORD",
    mechanism_key: "sasl.mechanism.controller.protocol",
};

/// A name and its password.
type User = (String, String);

pub(super) fn translate(script: &mut Script<'_>) -> Result<()> {
    let is_sign = |name: &String| SIGNS.iter().any(|sign| name.starts_with(sign));
    if !script.variables.keys().any(is_sign) {
        return Ok(());
    }
    for (variable, key) in ALIASES {
        if let Some(value) = take(script, variable)? {
            script.derive(variable, key, value);
        }
    }
    let init = script.path("docker-entrypoint-initdb.d");
    if init.read_dir().is_ok_and(|mut it| it.next().is_some()) {
        script.settings.warnings.push(format!(
            "the scripts in {} are not run, because Ottla has no shell: run them in another container",
            init.display()
        ));
    }
    let listeners = script.listeners();
    if listeners.values().any(|it| it.has_tls) {
        stores(script)?;
        client_auth(script)?;
    }
    if listeners.values().any(|it| it.has_sasl) {
        users(script)?;
    }
    Ok(())
}

/// `NAME_FILE` names a file with the value of `NAME`.
fn take(script: &mut Script<'_>, name: &str) -> Result<Option<String>> {
    let (value, in_file) = (script.take(name), format!("{name}_FILE"));
    match script.take(&in_file) {
        Some(path) => read_named(&in_file, Path::new(path)).map(Some),
        None => Ok(value.map(str::to_owned)),
    }
}

/// Where a file is mounted, or else where it should be.
fn mounted(script: &Script<'_>, file: &str) -> PathBuf {
    let [usual, other] = CONFIG_FOLDERS.map(|folder| script.path(folder).join(file));
    match !usual.exists() && other.exists() {
        true => other,
        false => usual,
    }
}

fn stores(script: &mut Script<'_>) -> Result<()> {
    let kind = take(script, TLS_TYPE)?.unwrap_or_else(|| "JKS".to_owned());
    let is_pem = kind.eq_ignore_ascii_case("PEM");
    ensure!(
        is_pem || kind.eq_ignore_ascii_case("JKS"),
        "{TLS_TYPE}={kind}: write JKS or PEM"
    );
    let is_set = |keys: [&str; 2]| keys.iter().any(|key| script.settings.get(key).is_some());
    let has_keys = is_set(["ssl.keystore.location", "ssl.keystore.key"]);
    let has_trust = is_set(["ssl.truststore.location", "ssl.truststore.certificates"]);
    if !has_keys && is_pem {
        for (key, file) in [
            ("ssl.keystore.key", "certs/kafka.keystore.key"),
            ("ssl.keystore.certificate.chain", "certs/kafka.keystore.pem"),
        ] {
            let pem = read_named(TLS_TYPE, &mounted(script, file))?;
            script.derive_if_unset(TLS_TYPE, key, pem);
        }
    } else if !has_keys {
        let path = mounted(script, "certs/kafka.keystore.jks");
        script.derive(TLS_TYPE, "ssl.keystore.location", path.to_string_lossy());
    }
    let usual = format!("certs/kafka.truststore.{}", kind.to_lowercase());
    let named = script.take("KAFKA_TLS_TRUSTSTORE_FILE");
    if !has_trust {
        let path = named.map_or_else(|| mounted(script, &usual), PathBuf::from);
        script.derive(TLS_TYPE, "ssl.truststore.location", path.to_string_lossy());
    }
    let variable = "KAFKA_CERTIFICATE_PASSWORD";
    if let Some(password) = take(script, variable)? {
        script.derive_if_unset(variable, "ssl.key.password", &password);
        if !is_pem {
            script.derive_if_unset(variable, "ssl.keystore.password", &password);
            script.derive_if_unset(variable, "ssl.truststore.password", &password);
        }
    }
    Ok(())
}

/// Unlike Kafka, the image requires certificates by default. As in Kafka, that counts only on listeners without SASL.
fn client_auth(script: &mut Script<'_>) -> Result<()> {
    let (common, listeners) = (take(script, CLIENT_AUTH)?, script.listeners());
    let own = script.own_listeners().into_iter();
    for name in own.filter(|name| listeners.get(name).is_some_and(|it| it.has_tls)) {
        let key = format!("listener.name.{}.ssl.client.auth", name.to_lowercase());
        let variable = format!("KAFKA_TLS_{name}_CLIENT_AUTH");
        if let Some(value) = script.take(&variable) {
            script.derive(&variable, &key, value);
        } else if !listeners[&name].has_sasl {
            if script.settings.get("ssl.client.auth").is_none() {
                let value = common.as_deref().unwrap_or("required");
                script.derive_if_unset(CLIENT_AUTH, &key, value);
            }
        } else if common.as_ref().is_some_and(|it| it != "none") {
            script.settings.warnings.push(format!(
                "{CLIENT_AUTH} has no effect on the listener {name}, because it has SASL: set {variable}"
            ));
        }
    }
    Ok(())
}

fn users(script: &mut Script<'_>) -> Result<()> {
    let clients = clients(script)?;
    let (own, listeners) = (script.own_listeners(), script.listeners());
    let controller = cluster::controller_listener(script.settings);
    let inter_broker = cluster::inter_broker_listener(script.settings)?
        .or_else(|| own.iter().find(|name| **name != controller).cloned());
    let has_jaas = has_jaas(script)?;
    let mut first_users = clients.clone();
    for (name, _) in listeners.iter().filter(|(_, it)| it.has_sasl) {
        let prefix = format!("listener.name.{}", name.to_lowercase());
        let own_mechanisms = format!("{prefix}.{MECHANISMS}");
        let login = match *name == controller {
            true => Some(&CONTROLLERS),
            false => (inter_broker.as_ref() == Some(name)).then_some(&BROKERS),
        };
        let of_nodes = login.and_then(|it| script.settings.get(it.mechanism_key));
        let of_nodes = of_nodes.map(str::to_owned);
        if *name == controller {
            if let Some(mechanism) = &of_nodes {
                script.derive_if_unset(CONTROLLERS.user, &own_mechanisms, mechanism);
            }
        } else if own.contains(name) {
            let all = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";
            script.derive_if_unset(CLIENT_USERS, MECHANISMS, all);
        }
        let key_of =
            |mechanism: &str| format!("{prefix}.{}.sasl.jaas.config", mechanism.to_lowercase());
        let is_open = |script: &Script<'_>, mechanism: &str| {
            !has_jaas && script.settings.get(&key_of(mechanism)).is_none()
        };
        let mut accepted = Vec::from_iter(clients.iter().filter(|_| *name != controller).cloned());
        let mut plain = Vec::new();
        if let Some((login, mechanism)) = login.zip(of_nodes)
            && is_open(script, &mechanism)
        {
            let (user, password) = node_user(script, login)?;
            let own = [option("username", &user), option("password", &password)];
            match mechanism.starts_with("SCRAM") {
                true => {
                    script.derive(login.user, &key_of(&mechanism), jaas(SCRAM, &own));
                    first_users.push((user.clone(), password.clone()));
                }
                false => plain.extend(own),
            }
            accepted.push((user, password));
        }
        let enabled = [&own_mechanisms, MECHANISMS].map(|key| script.settings.get(key));
        let enabled = enabled.into_iter().flatten().next().unwrap_or_default();
        let accepts_plain = own.contains(name) && enabled.split(',').any(|it| it.trim() == "PLAIN");
        if (accepts_plain || !plain.is_empty()) && is_open(script, "PLAIN") {
            ensure!(
                !accepted.is_empty(),
                Lines(lines!(
                    "the listener {name} has no users, because Ottla has no default password\n\
                 next: set {CLIENT_USERS} and KAFKA_CLIENT_PASSWORDS"
                ))
            );
            let users = accepted.iter();
            plain.extend(users.map(|(user, password)| option(&format!("user_{user}"), password)));
            script.derive(CLIENT_USERS, &key_of("PLAIN"), jaas(PLAIN, &plain));
        }
    }
    let has_scram = (script.settings.get(MECHANISMS)).is_some_and(|it| it.contains("SCRAM"));
    if has_scram && clients.is_empty() {
        script.settings.warnings.push(format!(
            "a new cluster gets no SCRAM user for clients, because Ottla has no default password: \
             set {CLIENT_USERS} and KAFKA_CLIENT_PASSWORDS"
        ));
    }
    let first_users = first_users.into_iter();
    script.settings.first_users = first_users.map(|it| (it.0, Secret::new(it.1))).collect();
    Ok(())
}

/// Whether all listeners have their logins from elsewhere.
fn has_jaas(script: &Script<'_>) -> Result<bool> {
    const OPTION: &str = "-Djava.security.auth.login.config";
    let is_named = (script.variable("KAFKA_OPTS")).is_some_and(|it| it.contains(OPTION));
    let file = mounted(script, "kafka_jaas.conf");
    ensure!(
        is_named || !file.exists(),
        Lines(lines!(
            "{0} is mounted, but Ottla reads only the JAAS file that KAFKA_OPTS names\nnext: set KAFKA_OPTS={OPTION}={0}",
            file.display()
        ))
    );
    Ok(is_named || script.settings.get("sasl.jaas.config").is_some())
}

fn clients(script: &mut Script<'_>) -> Result<Vec<User>> {
    let mut list = |name, older| -> Result<Vec<String>> {
        let text = take(script, name)?;
        let text = take(script, older)?.or(text).unwrap_or_default();
        let items = text.split([',', ';', ' ']).filter(|it| !it.is_empty());
        Ok(items.map(str::to_owned).collect())
    };
    let mut users = list(CLIENT_USERS, "KAFKA_BROKER_USER")?;
    let passwords = list("KAFKA_CLIENT_PASSWORDS", "KAFKA_BROKER_PASSWORD")?;
    if users.is_empty() && !passwords.is_empty() {
        users.push("user".to_owned());
    }
    ensure!(
        users.len() == passwords.len(),
        Lines(lines!(
            "{CLIENT_USERS} and KAFKA_CLIENT_PASSWORDS have {} and {} entries\nnext: give each user one password",
            users.len(),
            passwords.len()
        ))
    );
    Ok(users.into_iter().zip(passwords).collect())
}

fn node_user(script: &mut Script<'_>, login: &NodeLogin) -> Result<User> {
    let user = take(script, login.user)?.unwrap_or_else(|| login.default_user.to_owned());
    let password = take(script, login.password)?.with_context(|| {
        Lines(lines!("nodes cannot log in to each other, because Ottla has no default password\nnext: set {}", login.password))
    })?;
    Ok((user, password))
}

fn option(name: &str, value: &str) -> String {
    let escaped = |text: &str| text.replace('\\', r"\\").replace('"', "\\\"");
    format!("\"{}\"=\"{}\"", escaped(name), escaped(value))
}

fn jaas(module: &str, options: &[String]) -> String {
    format!("{module} required {};", options.join(" "))
}
