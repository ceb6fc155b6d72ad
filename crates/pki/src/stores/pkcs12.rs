//! Stores in PKCS12 (RFC 7292), as keytool and OpenSSL write them.
//!
//! `p12-keystore` refuses `plain.p12` without its password, and cannot open a key with `ssl.key.password`.

use anyhow::{Context as _, Result, bail, ensure};
use der::asn1::{AnyRef, ObjectIdentifier, OctetString};
use der::{Decode, Encode};
use hmac::digest::block_api::BlockSizeUser;
use hmac::digest::{Digest, FixedOutputReset};
use hmac::{KeyInit, Mac, SimpleHmac};
use pkcs12::cms::content_info::ContentInfo;
use pkcs12::cms::encrypted_data::EncryptedData;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::{CertBag, MacData, Pfx, SafeBag};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::encryption::{self, CONVERT};
use super::{Entries, Key, WrongPassword};
use crate::certificate::Certificate;

const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
const LOCAL_KEY_ID: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.21");
/// keytool marks the certificates that were imported as trusted.
const TRUSTED_BY_JAVA: ObjectIdentifier =
    ObjectIdentifier::new_unwrap("2.16.840.1.113894.746875.1.1");

pub(super) fn parse(bytes: &[u8], password: Option<&str>) -> Result<Entries> {
    let entries = bags(bytes, password).and_then(|bags| entries(&bags));
    match entries {
        Err(error) if error.is::<der::Error>() => bail!(
            "it is damaged, or it is not PEM, JKS or PKCS12: `openssl x509 -inform DER -in FILE` converts a single certificate, \
             and `keytool -importkeystore` writes a store anew"
        ),
        other => other,
    }
}

/// As in Java, the content is checked only if there is a password.
fn bags(bytes: &[u8], password: Option<&str>) -> Result<Vec<SafeBag>> {
    let store = Pfx::from_der(bytes)?;
    let content: OctetString = store.auth_safe.content.decode_as()?;
    if let (Some(mac), Some(password)) = (&store.mac_data, password) {
        let check = match &*mac.mac.algorithm.oid.to_string() {
            "1.3.14.3.2.26" => check_mac::<sha1::Sha1>,
            "2.16.840.1.101.3.4.2.1" => check_mac::<sha2::Sha256>,
            "2.16.840.1.101.3.4.2.2" => check_mac::<sha2::Sha384>,
            "2.16.840.1.101.3.4.2.3" => check_mac::<sha2::Sha512>,
            other => bail!("Ottla does not know the store's checksum {other}: {CONVERT}"),
        };
        check(mac, content.as_bytes(), password)?;
    }
    let mut bags = Vec::new();
    for part in Vec::<ContentInfo>::from_der(content.as_bytes())? {
        let plain = match part.content_type {
            DATA => part.content.decode_as::<OctetString>()?.as_bytes().to_vec(),
            _ => {
                let info = part.content.decode_as::<EncryptedData>()?.enc_content_info;
                let Some(encrypted) = info.encrypted_content else {
                    continue;
                };
                let password = password.unwrap_or_default();
                encryption::decrypt(&info.content_enc_alg, encrypted.as_bytes(), password)?
            }
        };
        bags.extend(Vec::<SafeBag>::from_der(&plain)?);
    }
    Ok(bags)
}

fn check_mac<D>(mac: &MacData, content: &[u8], password: &str) -> Result<()>
where
    D: Digest + FixedOutputReset + BlockSizeUser,
{
    encryption::limit_rounds(mac.iterations.into())?;
    let (salt, length) = (mac.mac_salt.as_bytes(), <D as Digest>::output_size());
    let key = derive_key_utf8::<D>(password, salt, Pkcs12KeyType::Mac, mac.iterations, length);
    let hmac = SimpleHmac::<D>::new_from_slice(&key.ok().context(WrongPassword)?);
    let hmac = hmac.expect("HMAC takes a key of any length");
    let checked = hmac
        .chain_update(content)
        .verify_slice(mac.mac.digest.as_bytes());
    ensure!(checked.is_ok(), WrongPassword);
    Ok(())
}

fn entries(bags: &[SafeBag]) -> Result<Entries> {
    let (mut keys, mut certificates) = (Vec::new(), Vec::new());
    for bag in bags {
        let value = AnyRef::from_der(&bag.bag_value)?.value();
        match bag.bag_id {
            pkcs12::PKCS_12_KEY_BAG_OID => {
                keys.push((bag, Key::Plain(PrivateKeyDer::Pkcs8(value.to_vec().into()))));
            }
            pkcs12::PKCS_12_PKCS8_KEY_BAG_OID => keys.push((bag, Key::Encrypted(value.to_vec()))),
            pkcs12::PKCS_12_CERT_BAG_OID => {
                let der = CertBag::from_der(value)?.cert_value.as_bytes().to_vec();
                certificates.push((bag, CertificateDer::from(der)));
            }
            _ => {}
        }
    }
    // OpenSSL does not mark certificates, and a store without a key can only be meant for trust.
    let is_trusted = |bag| keys.is_empty() || attribute(bag, TRUSTED_BY_JAVA).is_some();
    let trusted = certificates.iter().filter(|it| is_trusted(it.0));
    let trusted = trusted.map(|it| it.1.clone()).collect();
    let all = Vec::from_iter(certificates.iter().map(|it| &it.1));
    let keys = keys.into_iter().map(|(bag, key)| {
        let id = attribute(bag, LOCAL_KEY_ID);
        let own = (certificates.iter()).find(|it| attribute(it.0, LOCAL_KEY_ID) == id);
        (key, own.map_or(Vec::new(), |it| chain(&it.1, &all)))
    });
    Ok(Entries {
        keys: keys.collect(),
        trusted,
    })
}

fn attribute(bag: &SafeBag, id: ObjectIdentifier) -> Option<Vec<u8>> {
    let mut attributes = bag.bag_attributes.as_ref()?.iter();
    attributes.find(|it| it.oid == id)?.values.to_der().ok()
}

/// The certificates of a store are in no order.
fn chain(
    own: &CertificateDer<'static>,
    all: &[&CertificateDer<'static>],
) -> Vec<CertificateDer<'static>> {
    let mut chain = vec![own.clone()];
    while let Some(last) = chain.last().and_then(|it| Certificate::parse(it))
        && last.issuer() != last.subject()
        && let Some(issuer) = all.iter().find(|it| {
            !chain.contains(it)
                && Certificate::parse(it).is_some_and(|it| it.subject() == last.issuer())
        })
    {
        chain.push((*issuer).clone());
    }
    chain
}
