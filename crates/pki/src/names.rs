//! The subject of a certificate, and the rules that make a user's name of it (KIP-371).

use anyhow::{Context as _, Result};
use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Encode, Tag, Tagged};
use regex_bites::Regex;
use rustls::pki_types::CertificateDer;

use crate::certificate::{Certificate, Names, elements};

const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The subject as Java writes it (RFC 2253), so that ACLs from Kafka stay valid.
pub(crate) fn subject(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = Certificate::parse(certificate)?;
    let mut parts = Vec::new();
    for set in elements(certificate.subject())?.iter().rev() {
        let attributes: Option<Vec<_>> =
            elements(set.value())?.into_iter().map(attribute).collect();
        parts.push(attributes?.join("+"));
    }
    (!parts.is_empty()).then(|| parts.join(","))
}

/// Whether a client that connects to `host` finds that name in the certificate.
pub(crate) fn is_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Some(readable) =
        Certificate::parse(certificate).and_then(|it| it.readable(Names::OrCommonName))
    else {
        return false;
    };
    match (
        webpki::EndEntityCert::try_from(&readable.der),
        host.try_into(),
    ) {
        (Ok(certificate), Ok(name)) => certificate.verify_is_valid_for_subject_name(&name).is_ok(),
        _ => false,
    }
}

fn attribute(pair: AnyRef<'_>) -> Option<String> {
    let [kind, value] = elements(pair.value())?[..] else {
        return None;
    };
    let kind = kind.decode_as::<ObjectIdentifier>().ok()?.to_string();
    let keyword = KEYWORDS
        .iter()
        .find(|(id, _)| *id == kind)
        .map(|(_, keyword)| *keyword);
    let is_text = matches!(
        value.tag(),
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString
    );
    Some(match (keyword, str::from_utf8(value.value())) {
        (Some(keyword), Ok(text)) if is_text => format!("{keyword}={}", escape(text)),
        _ => {
            let hex: Vec<_> = value
                .to_der()
                .ok()?
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect();
            format!("{}=#{}", keyword.unwrap_or(&kind), hex.concat())
        }
    })
}

/// Without it, the name `a,OU=admins` would pass for two attributes.
fn escape(text: &str) -> String {
    let inner = text.len() - text.trim_start_matches(' ').len()..text.trim_end_matches(' ').len();
    let escape = |(at, c)| match c {
        '\0' => "\\00".to_owned(),
        c if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => format!("\\{c}"),
        c => c.to_string(),
    };
    text.char_indices().map(escape).collect()
}

/// `RULE:pattern/replacement/[LU]` or `DEFAULT`, separated by commas. The first that matches counts.
#[derive(Debug)]
pub(crate) struct Rules(Vec<Rule>);

#[derive(Debug)]
struct Rule {
    pattern: Regex,
    replacement: String,
    case: fn(&str) -> String,
}

impl Rules {
    pub fn parse(mut text: &str) -> Result<Rules> {
        let syntax = Regex::new(
            r"^\s*(?:DEFAULT|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)",
        )?;
        // Java reads `$1_a` as a group and two characters.
        let (group, escaped) = (Regex::new(r"\$(\d+)")?, Regex::new(r"\\(.)")?);
        let mut rules = Vec::new();
        while !text.is_empty() || rules.is_empty() {
            let found = syntax.captures(text).with_context(|| {
                format!("`{text}` is neither DEFAULT nor RULE:pattern/replacement/")
            })?;
            let part = |index, default| found.get(index).map_or(default, |it| it.as_str());
            let replacement = group.replace_all(part(2, "$0"), "$${$1}");
            rules.push(Rule {
                pattern: Regex::new(&format!("^(?:{})$", part(1, "(?s).*")))?,
                replacement: escaped.replace_all(&replacement, "$1").into_owned(),
                case: match part(3, "") {
                    "L" => str::to_lowercase,
                    "U" => str::to_uppercase,
                    _ => str::to_owned,
                },
            });
            text = &text[found[0].len()..];
        }
        Ok(Rules(rules))
    }

    pub fn apply(&self, subject: &str) -> Option<String> {
        let rule = self.0.iter().find(|it| it.pattern.is_match(subject))?;
        Some((rule.case)(
            &rule.pattern.replace(subject, &rule.replacement),
        ))
        .filter(|name| !name.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_rule_that_matches_the_whole_subject_counts() {
        let text = r"RULE:^CN=(.*?),OU=Services.*$/$1/L, RULE:CN=(\w+),O=a\/b/$1_x\/y/U";
        let rules = Rules::parse(text).unwrap();
        assert_eq!(rules.apply("CN=Shop,OU=Services,O=a").unwrap(), "shop");
        assert_eq!(rules.apply("CN=bob,O=a/b").unwrap(), "BOB_X/Y");
        assert_eq!(rules.apply("CN=bob,O=a/b,C=DE"), None);
        let rules = Rules::parse(&format!("{text},DEFAULT")).unwrap();
        assert_eq!(rules.apply("CN=$1").unwrap(), "CN=$1");
        for bad in ["", "default", "RULE:a/b", "RULE:(/b/", "RULE:a/b/X"] {
            assert!(Rules::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_value_cannot_pass_for_two_attributes() {
        assert_eq!(escape(" a b,OU=x "), r"\ a b\,OU\=x\ ");
    }
}
