//! The options of a login module: from `sasl.jaas.config`, or else from the JAAS file that
//! `KAFKA_OPTS=-Djava.security.auth.login.config=FILE` names.

mod syntax;

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use security::sasl::Mechanism;

use crate::Properties;
use syntax::Module;

const SETTING: &str = "sasl.jaas.config";
const FILE_PROPERTY: &str = "java.security.auth.login.config";

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";
const OAUTHBEARER: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const MODULES: [&str; 3] = [PLAIN, SCRAM, OAUTHBEARER];

/// The options of the login module.
#[derive(Default)]
pub struct Jaas(pub BTreeMap<String, String>);

impl Jaas {
    /// It is empty if the setting is missing.
    pub fn of(properties: &Properties) -> Result<Jaas> {
        let Some(text) = properties.get(SETTING) else {
            return Ok(Jaas::default());
        };
        let Module { class, options } = syntax::setting(text)
            .context("sasl.jaas.config must have the form `MODULE required key=\"value\" ...;`")?;
        ensure!(
            MODULES.contains(&&*class),
            "the module in sasl.jaas.config must be one of {}",
            MODULES.join(", ")
        );
        Ok(Jaas(options))
    }

    /// Without the setting, it reads the section `LISTENER.KafkaServer` of the JAAS file, or else `KafkaServer`.
    pub fn of_listener(
        properties: &Properties,
        listener: &str,
        mechanism: Mechanism,
    ) -> Result<Jaas> {
        let sections = [&format!("{listener}.KafkaServer"), "KafkaServer"];
        Jaas::of_setting_or_file(properties, &sections, mechanism)
    }

    pub(crate) fn of_client(properties: &Properties, mechanism: Mechanism) -> Result<Jaas> {
        Jaas::of_setting_or_file(properties, &["KafkaClient"], mechanism)
    }

    /// The JAAS file of this process.
    #[must_use]
    pub fn file() -> Option<PathBuf> {
        JavaOptions::of_environment().file().map(PathBuf::from)
    }

    fn of_setting_or_file(
        properties: &Properties,
        sections: &[&str],
        mechanism: Mechanism,
    ) -> Result<Jaas> {
        let java = JavaOptions::of_environment();
        let Some(path) = java.file().filter(|_| properties.get(SETTING).is_none()) else {
            return Jaas::of(properties);
        };
        let read = || {
            let text = text::decode_properties(&std::fs::read(path).context("cannot read it")?)?;
            Jaas::of_file(&text, sections, mechanism, &java)
        };
        read().with_context(|| format!("the JAAS file {path} of KAFKA_OPTS"))
    }

    fn of_file(
        text: &str,
        names: &[&str],
        mechanism: Mechanism,
        java: &JavaOptions,
    ) -> Result<Jaas> {
        let sections = syntax::file(text).map_err(|line| {
            anyhow!(
                "line {line} does not fit the form `NAME {{ MODULE required key=\"value\" ...; }};`"
            )
        })?;
        let section = |name: &&str| sections.iter().find(|it| it.0.eq_ignore_ascii_case(name));
        let Some((name, modules)) = names.iter().find_map(section) else {
            // Tokens need no options.
            ensure!(
                mechanism == Mechanism::OAuthBearer,
                "it has no section {}: add one, or set {SETTING}",
                names.join(" or ")
            );
            return Ok(Jaas::default());
        };
        let class = match mechanism {
            Mechanism::Plain => PLAIN,
            Mechanism::Scram(_) => SCRAM,
            Mechanism::OAuthBearer => OAUTHBEARER,
        };
        let own = modules.iter().filter(|it| it.class == class);
        let mut options = Vec::from_iter(own.flat_map(|it| &it.options));
        if !modules.iter().any(|it| it.class == class) {
            // Java logs in with the name and password of any module. The users of PLAIN count only in its own.
            let Some(other) = modules.iter().find(|it| MODULES.contains(&&*it.class)) else {
                bail!("the section {name} needs the module {class}: Ottla loads no Java classes");
            };
            options.extend(other.options.iter().filter(|it| !it.0.starts_with("user_")));
        }
        // The first module that has an option counts.
        let options = options.into_iter().rev().map(|(key, value)| {
            let value = java.expand(value).with_context(|| {
                format!("an option in the section {name} has a `${{NAME}}` without a value: add -DNAME=VALUE to KAFKA_OPTS")
            })?;
            Ok((key.clone(), value))
        });
        options.collect::<Result<_>>().map(Jaas)
    }
}

/// The system properties in `KAFKA_OPTS`.
struct JavaOptions(BTreeMap<String, String>);

impl JavaOptions {
    fn of_environment() -> JavaOptions {
        JavaOptions::parse(
            &std::env::var_os("KAFKA_OPTS")
                .unwrap_or_default()
                .to_string_lossy(),
        )
    }

    fn parse(text: &str) -> JavaOptions {
        let quotes = ['"', '\''];
        let property = |word: &str| {
            let (name, value) = word
                .trim_matches(quotes)
                .strip_prefix("-D")?
                .split_once('=')?;
            Some((name.to_owned(), value.trim_matches(quotes).to_owned()))
        };
        JavaOptions(text.split_whitespace().filter_map(property).collect())
    }

    fn file(&self) -> Option<&str> {
        // A second `=` tells Java to read no other file.
        let value = self.0.get(FILE_PROPERTY)?.trim_start_matches('=');
        Some(crate::jwks::file_path(value).unwrap_or(value)).filter(|it| !it.is_empty())
    }

    /// Replaces each `${NAME}`, as Java does in a JAAS file.
    fn expand(&self, mut rest: &str) -> Option<String> {
        let mut expanded = String::new();
        while let Some((before, after)) = rest.split_once("${")
            && let Some((name, after)) = after.split_once('}')
        {
            expanded += before;
            expanded += if name == "/" { name } else { self.0.get(name)? };
            rest = after;
        }
        Some(expanded + rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(sections: &[&str], mechanism: &str) -> Result<String> {
        let text = format!(
            r#"// Users of the nodes.
            KafkaServer {{
                com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true;
                {SCRAM} required username="s" password="${{secret}}${{/}}" user_not="0";
                {PLAIN} required username="p" user_a="1";
                {PLAIN} required user_a="2" user_b="3";
            }};
            inner.KafkaServer {{ {SCRAM} required username="i" user_not="0"; }};
            Ldap {{ com.example.LdapLoginModule required; }};
            Unset {{ {PLAIN} required password="${{hidden}}"; }};"#
        );
        let java = JavaOptions::parse("-Xmx1g -Dsecret=x");
        let Jaas(options) =
            Jaas::of_file(&text, sections, Mechanism::parse(mechanism).unwrap(), &java)?;
        Ok(Vec::from_iter(options.iter().map(|(key, value)| format!("{key}={value}"))).join(" "))
    }

    #[test]
    fn the_section_and_the_mechanism_choose_the_options() {
        let (outer, inner) = (
            ["OUTER.KafkaServer", "KafkaServer"],
            ["INNER.KafkaServer", "KafkaServer"],
        );
        assert_eq!(
            options(&outer, "PLAIN").unwrap(),
            "user_a=1 user_b=3 username=p"
        );
        assert_eq!(
            options(&outer, "SCRAM-SHA-256").unwrap(),
            "password=x/ user_not=0 username=s"
        );
        assert_eq!(options(&inner, "PLAIN").unwrap(), "username=i");
        for (section, why) in [
            ("KafkaClient", "no section"),
            ("Ldap", "no Java classes"),
            ("Unset", "-DNAME"),
        ] {
            let error = options(&[section], "PLAIN").unwrap_err().to_string();
            assert!(error.contains(why) && !error.contains("hidden"), "{error}");
        }
    }

    #[test]
    fn the_file_is_named_as_for_java() {
        for value in ["/a", "=/a", "file:/a", "file:///a", "\"/a\""] {
            let java = JavaOptions::parse(&format!(
                "-D{FILE_PROPERTY}=/b -server\n-D{FILE_PROPERTY}={value}"
            ));
            assert_eq!(java.file(), Some("/a"));
        }
        assert_eq!(JavaOptions::parse("-Xmx1g").file(), None);
    }
}
