//! The subject of a certificate, as Java writes it.

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Encode, Tag, Tagged};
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
            let hex = base16ct::lower::encode_string(&value.to_der().ok()?);
            format!("{}=#{hex}", keyword.unwrap_or(&kind))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_pass_for_two_attributes() {
        assert_eq!(escape(" a b,OU=x "), r"\ a b\,OU\=x\ ");
    }
}
