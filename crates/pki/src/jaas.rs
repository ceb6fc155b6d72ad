//! The value of `sasl.jaas.config`: `LoginModule required key="value" ...;`.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};

use crate::Properties;

const MODULES: [&str; 3] = [
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
];

/// The options of the login module.
#[derive(Default)]
pub struct Jaas(pub BTreeMap<String, String>);

impl Jaas {
    /// It is empty if the setting is missing.
    pub fn of(properties: &Properties) -> Result<Jaas> {
        let Some(text) = properties.get("sasl.jaas.config") else {
            return Ok(Jaas::default());
        };
        let (module, options) = parse(text)
            .context("sasl.jaas.config must have the form `MODULE required key=\"value\" ...;`")?;
        ensure!(
            MODULES.contains(&&*module),
            "the module in sasl.jaas.config must be one of {}",
            MODULES.join(", ")
        );
        Ok(Jaas(options))
    }
}

fn parse(text: &str) -> Option<(String, BTreeMap<String, String>)> {
    let mut rest = text.strip_suffix(';')?;
    let module = word(&mut rest)?;
    word(&mut rest).filter(|flag| {
        ["required", "requisite", "sufficient", "optional"].contains(&&*flag.to_lowercase())
    })?;
    let mut options = BTreeMap::new();
    while !rest.trim().is_empty() {
        let key = word(&mut rest)?;
        rest = rest.trim_start().strip_prefix('=')?;
        options.insert(key, word(&mut rest)?);
    }
    Some((module, options))
}

/// Takes a word, or a text in quotes.
fn word(rest: &mut &str) -> Option<String> {
    let text = rest.trim_start();
    let mut chars = text.chars();
    let Some(quote @ ('"' | '\'')) = chars.next() else {
        let end = text
            .find(|c: char| c.is_whitespace() || "=;".contains(c))
            .unwrap_or(text.len());
        *rest = &text[end..];
        return (end > 0).then(|| text[..end].to_owned());
    };
    let mut word = String::new();
    loop {
        match chars.next()? {
            '\\' => word.push(chars.next()?),
            c if c == quote => break,
            c => word.push(c),
        }
    }
    *rest = chars.as_str();
    Some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_may_be_quoted() {
        let (_, options) = parse(r#"M required a="x; \"y" b = 'z=' c=true ;"#).unwrap();
        assert!(options.values().eq(["x; \"y", "z=", "true"]));
        for bad in [
            "",
            "M;",
            "M required",
            "M required a;",
            "M required a=\"b;",
            "M required; N required;",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
