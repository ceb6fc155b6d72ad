//! The fields of a certificate (RFC 5280, 4.1), and a copy of it that webpki can check.
//!
//! webpki refuses three things that the usual recipes make and Java accepts: version 1, `CA:TRUE`
//! in a peer's own certificate, and a host name that is only in the subject. The copy differs in
//! just these. So webpki still makes every check, and `trust.rs` has it verify the signature over
//! the original bytes.

use der::asn1::{AnyRef, GeneralizedTime, ObjectIdentifier, UtcTime};
use der::{DateTime, Decode, Encode, Reader, SliceReader, Tag, TagNumber, Tagged};
use rustls::pki_types::CertificateDer;

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
const KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.15");
const ALTERNATIVE_NAMES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.17");
const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");

/// Bits in the first byte of the key usage.
const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_CERT_SIGN: u8 = 0x04;

const VERSION: Tag = constructed(0);
const EXTENSIONS: Tag = constructed(3);
const DNS_NAME: Tag = Tag::ContextSpecific {
    constructed: false,
    number: TagNumber(2),
};
const VERSION_3: AnyRef<'_> = match AnyRef::new(VERSION, &[2, 1, 2]) {
    Ok(it) => it,
    Err(_) => panic!("three bytes are not too many"),
};

pub(crate) struct Certificate<'a> {
    signed: AnyRef<'a>,
    /// The algorithm and the value.
    signature: [AnyRef<'a>; 2],
    /// Version 1 has none.
    version: Option<AnyRef<'a>>,
    /// From the serial number on, without the extensions. There are at least six.
    fields: Vec<AnyRef<'a>>,
    extensions: Vec<AnyRef<'a>>,
}

/// Where a client looks for the names of a server.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Names {
    AlternativeOnly,
    /// The common name counts if the certificate has no alternative names at all.
    OrCommonName,
}

/// What webpki gets in place of a peer's own certificate.
pub(crate) struct Readable {
    pub der: CertificateDer<'static>,
    /// The part of `der` in front of the signature.
    pub signed_copy: Vec<u8>,
    /// What the issuer has really signed.
    pub signed_original: Vec<u8>,
}

impl<'a> Certificate<'a> {
    pub fn parse(der: &'a [u8]) -> Option<Certificate<'a>> {
        let [signed, algorithm, value] = sequence(der)?[..] else {
            return None;
        };
        let mut fields = elements(signed.value()).filter(|_| signed.tag() == Tag::Sequence)?;
        let version = (fields.first()?.tag() == VERSION).then(|| fields.remove(0));
        let extensions = match fields.pop_if(|it| version.is_some() && it.tag() == EXTENSIONS) {
            Some(list) => sequence(list.value())?,
            None => Vec::new(),
        };
        (fields.len() == 6 || (fields.len() > 6 && version.is_some())).then_some(Certificate {
            signed,
            signature: [algorithm, value],
            version,
            fields,
            extensions,
        })
    }

    pub fn issuer(&self) -> &'a [u8] {
        self.fields[2].value()
    }

    pub fn subject(&self) -> &'a [u8] {
        self.fields[4].value()
    }

    /// The SubjectPublicKeyInfo.
    pub fn public_key(&self) -> AnyRef<'a> {
        self.fields[5]
    }

    pub fn not_after(&self) -> Option<DateTime> {
        let end = elements(self.fields[3].value())?.pop()?;
        match end.decode_as::<UtcTime>() {
            Ok(it) => Some(it.to_date_time()),
            Err(_) => Some(end.decode_as::<GeneralizedTime>().ok()?.to_date_time()),
        }
    }

    /// Whether it may sign other certificates. Version 1 cannot say so, and only a root passes.
    pub fn is_authority(&self) -> bool {
        if self.version.is_none() {
            return self.issuer() == self.subject();
        }
        let constraints = self.extension(BASIC_CONSTRAINTS).and_then(sequence);
        let is_ca = constraints.and_then(|it| it.first()?.decode_as::<bool>().ok());
        is_ca == Some(true) && self.allows(KEY_CERT_SIGN)
    }

    pub fn readable(&self, names: Names) -> Option<Readable> {
        // An authority that may only sign certificates keeps its mark, so webpki refuses it as a peer.
        let may_be_peer = self.allows(DIGITAL_SIGNATURE);
        let is_kept = |it: &&AnyRef<'_>| !may_be_peer || id_of(it) != Some(BASIC_CONSTRAINTS);
        let mut extensions = encoded(self.extensions.iter().filter(is_kept))?;
        if names == Names::OrCommonName
            && self.extension(ALTERNATIVE_NAMES).is_none()
            && let Some(name) = self.common_name()
        {
            let list = wrapped(Tag::Sequence, &wrapped(DNS_NAME, name)?)?;
            let parts = [
                ALTERNATIVE_NAMES.to_der().ok()?,
                wrapped(Tag::OctetString, &list)?,
            ];
            extensions.extend(wrapped(Tag::Sequence, &parts.concat())?);
        }
        let version = self.version.unwrap_or(VERSION_3);
        let mut fields = encoded([&version].into_iter().chain(&self.fields))?;
        if !extensions.is_empty() {
            fields.extend(wrapped(EXTENSIONS, &wrapped(Tag::Sequence, &extensions)?)?);
        }
        let signed_copy = wrapped(Tag::Sequence, &fields)?;
        let whole = [&signed_copy[..], &encoded(&self.signature)?].concat();
        Some(Readable {
            der: wrapped(Tag::Sequence, &whole)?.into(),
            signed_copy,
            signed_original: self.signed.to_der().ok()?,
        })
    }

    /// The most specific one.
    fn common_name(&self) -> Option<&'a [u8]> {
        let sets = elements(self.subject())?.into_iter();
        let mut attributes = sets.filter_map(|it| elements(it.value())).flatten();
        let found = attributes.rfind(|it| id_of(it) == Some(COMMON_NAME))?;
        Some(elements(found.value())?.pop()?.value())
    }

    fn allows(&self, usage: u8) -> bool {
        self.extension(KEY_USAGE).is_none_or(|der| {
            let bits = AnyRef::from_der(der).map(AnyRef::value);
            matches!(bits, Ok([_unused, first, ..]) if first & usage != 0)
        })
    }

    fn extension(&self, id: ObjectIdentifier) -> Option<&'a [u8]> {
        let found = self.extensions.iter().find(|it| id_of(it) == Some(id))?;
        Some(elements(found.value())?.pop()?.value())
    }
}

/// The identifier at the start of an extension or an attribute.
fn id_of(pair: &AnyRef<'_>) -> Option<ObjectIdentifier> {
    elements(pair.value())?.first()?.decode_as().ok()
}

pub(crate) const fn constructed(number: u32) -> Tag {
    Tag::ContextSpecific {
        constructed: true,
        number: TagNumber(number),
    }
}

/// The values that follow each other in `bytes`.
pub(crate) fn elements(bytes: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    let mut reader = SliceReader::new(bytes).ok()?;
    std::iter::from_fn(|| (!reader.is_finished()).then(|| reader.decode().ok())).collect()
}

/// The elements of the one sequence that `der` is.
pub(crate) fn sequence(der: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    let whole = AnyRef::from_der(der).ok()?;
    elements(whole.value()).filter(|_| whole.tag() == Tag::Sequence)
}

pub(crate) fn wrapped(tag: Tag, content: &[u8]) -> Option<Vec<u8>> {
    AnyRef::new(tag, content).ok()?.to_der().ok()
}

fn encoded<'a>(values: impl IntoIterator<Item = &'a AnyRef<'a>>) -> Option<Vec<u8>> {
    let parts: Option<Vec<_>> = values.into_iter().map(|it| it.to_der().ok()).collect();
    Some(parts?.concat())
}
