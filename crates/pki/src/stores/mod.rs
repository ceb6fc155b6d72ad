//! The key store and the trust store that the settings `ssl.*` name.
//!
//! The content says which format a store has, because `ssl.keystore.type` often does not: its
//! default is JKS, and keytool writes PKCS12.

mod encryption;
mod jks;
mod pem;
mod pkcs12;

use std::sync::{Arc, Mutex, Weak};

use anyhow::{Context as _, Result, bail, ensure};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use crate::reloading::{PAUSE, Reload, Reloading};
use crate::trust::Trust;
use crate::{Properties, crypto, expiry};

const KEY_PASSWORD: &str = "ssl.key.password";

/// The path of each store that this process follows.
static FOLLOWED: Mutex<Vec<(String, Weak<Reload>)>> = Mutex::new(Vec::new());

/// Reads the store at `path` at once, for all listeners and connections that use it.
pub fn reload_store(path: &str) -> Result<()> {
    let followed = FOLLOWED
        .lock()
        .expect("no holder of this lock panics")
        .clone();
    let users = followed.iter().filter(|(it, _)| it == path);
    let users = Vec::from_iter(users.filter_map(|(_, reload)| reload.upgrade()));
    ensure!(!users.is_empty(), "no listener with TLS uses {path}");
    (users.iter()).try_for_each(|reload| reload.lock().expect("no holder of this lock panics")())
}

/// The certificates of a PEM file, which must have one.
pub(crate) fn pem_certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    let trusted = pem::parse(bytes)?.trusted;
    ensure!(!trusted.is_empty(), "it has no certificate in PEM");
    Ok(trusted)
}

/// What both stores contain.
pub(crate) struct Stores {
    pub identity: Option<CertifiedKey>,
    pub trust: Option<Trust>,
}

impl Stores {
    /// Builds a value from the stores, and again whenever their files change.
    pub fn follow<T: Send + Sync + 'static>(
        properties: &Properties,
        build: impl Fn(Stores) -> Result<T> + Send + 'static,
    ) -> Result<Reloading<T>> {
        let keys = Source::of(properties, "ssl.keystore", &["key", "certificate.chain"])?;
        let trusted = Source::of(properties, "ssl.truststore", &["certificates"])?;
        let key_password = (keys.as_ref()).and_then(|_| Password::of(properties, KEY_PASSWORD));
        let sources = Arc::new([keys, trusted]);
        let paths = Vec::from_iter(sources.iter().flatten().filter_map(|it| match &it.place {
            Place::File(path) => Some(path.clone()),
            Place::Inline(..) => None,
        }));
        // Opening a store is slow on purpose, so the daily warning uses the chain of the last time.
        let chain = Arc::new(Mutex::new(Vec::new()));
        let read = {
            let (sources, chain) = (sources.clone(), chain.clone());
            move || {
                expiry::warn(&chain.lock().expect("no holder of this lock panics"));
                let [keys, trusted] = sources.each_ref().map(|it| it.as_ref().map(Source::read));
                Ok([keys.transpose()?, trusted.transpose()?])
            }
        };
        let open = move |contents: &[Option<Vec<u8>>; 2]| {
            let [keys, trusted] = [0, 1].map(|at| sources[at].as_ref().zip(contents[at].as_ref()));
            let identity = keys.map(|(source, bytes)| {
                (source.identity(bytes, key_password.as_ref())).with_context(|| source.name())
            });
            let identity = identity.transpose()?;
            if let Some(identity) = &identity {
                expiry::warn(&identity.cert);
                *chain.lock().expect("no holder of this lock panics") = identity.cert.clone();
            }
            let trust =
                trusted.map(|(source, bytes)| source.trust(bytes).with_context(|| source.name()));
            build(Stores {
                identity,
                trust: trust.transpose()?,
            })
        };
        let value = Reloading::new("certificates", PAUSE, read, open)?;
        let mut followed = FOLLOWED.lock().expect("no holder of this lock panics");
        followed.retain(|(_, reload)| reload.strong_count() > 0);
        followed.extend(paths.into_iter().map(|path| (path, value.reload.clone())));
        Ok(value)
    }
}

/// The entries of a store in any format.
#[derive(Default)]
struct Entries {
    /// Each with its own certificate, and then those of its authorities.
    keys: Vec<(Key, Vec<CertificateDer<'static>>)>,
    trusted: Vec<CertificateDer<'static>>,
}

enum Key {
    Plain(PrivateKeyDer<'static>),
    /// An EncryptedPrivateKeyInfo (RFC 5958).
    Encrypted(Vec<u8>),
}

struct Password {
    setting: String,
    text: String,
}

impl Password {
    fn of(properties: &Properties, setting: &str) -> Option<Password> {
        let text = properties.get(setting).filter(|it| !it.is_empty())?;
        Some(Password {
            setting: setting.to_owned(),
            text: text.to_owned(),
        })
    }
}

/// What the formats report if a password does not fit. [`Source`] knows which setting to name.
#[derive(Debug, thiserror::Error)]
#[error("the password is wrong")]
struct WrongPassword;

struct Source {
    /// What its settings start with.
    prefix: &'static str,
    place: Place,
    password: Option<Password>,
}

enum Place {
    File(String),
    /// The setting, and its PEM.
    Inline(String, String),
}

impl Source {
    fn of(
        properties: &Properties,
        prefix: &'static str,
        inline_keys: &[&str],
    ) -> Result<Option<Source>> {
        let get =
            |key: &str| (properties.get(&format!("{prefix}.{key}"))).filter(|it| !it.is_empty());
        ensure!(
            !get("type").is_some_and(|it| it.eq_ignore_ascii_case("PKCS11")),
            "{prefix}.type=PKCS11: Ottla cannot use a hardware token; set {prefix}.location to a file in PEM, JKS or PKCS12"
        );
        let inline = inline_keys.iter().filter_map(|key| get(key));
        let inline: String = inline.map(pem::with_lines).collect();
        let setting = format!("{prefix}.{}", inline_keys[0]);
        let place = match (get("location"), inline.is_empty()) {
            (Some(path), true) => Place::File(path.to_owned()),
            (Some(_), false) => bail!("set {prefix}.location or {setting}, not both"),
            (None, false) => Place::Inline(setting, inline),
            (None, true) => return Ok(None),
        };
        Ok(Some(Source {
            prefix,
            place,
            password: Password::of(properties, &format!("{prefix}.password")),
        }))
    }

    fn name(&self) -> String {
        match &self.place {
            Place::File(path) => format!("{}.location={path}", self.prefix),
            Place::Inline(setting, _) => setting.clone(),
        }
    }

    fn read(&self) -> Result<Vec<u8>> {
        match &self.place {
            Place::File(path) => std::fs::read(path)
                .with_context(|| format!("{}.location: cannot read {path}", self.prefix)),
            Place::Inline(_, pem) => Ok(pem.clone().into()),
        }
    }

    fn entries(&self, bytes: &[u8]) -> Result<Entries> {
        let password = self.password.as_ref().map(|it| &*it.text);
        let entries = match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] => jks::parse(bytes, password),
            [0xce, 0xce, 0xce, 0xce, ..] => bail!(
                "Ottla does not read JCEKS: convert it with `keytool -importkeystore -srckeystore OLD -destkeystore NEW -deststoretype PKCS12`"
            ),
            // A long sequence of ASN.1, which no text starts with.
            [0x30, 0x80..=0x84, ..] => pkcs12::parse(bytes, password),
            _ => pem::parse(bytes),
        };
        let prefix = self.prefix;
        match entries {
            Err(error) if error.is::<WrongPassword>() => match password {
                Some(_) => bail!(
                    "{prefix}.password is wrong, or the file is damaged: try the password with `keytool -list -keystore FILE`"
                ),
                None => bail!("the store has a password: set {prefix}.password"),
            },
            other => other,
        }
    }

    fn identity(&self, bytes: &[u8], key_password: Option<&Password>) -> Result<CertifiedKey> {
        let mut keys = self.entries(bytes)?.keys.into_iter();
        let (key, chain) = keys.next().context(
            "the key store has no private key: it needs the key and its certificates, in PEM, JKS or PKCS12",
        )?;
        ensure!(
            !chain.is_empty(),
            "the key store has no certificate for its key: add the certificate, and those of its authorities"
        );
        let passwords = Vec::from_iter(key_password.into_iter().chain(&self.password));
        let warn = |what: &str| tracing::warn!(event = "config_warning", "{}: {what}", self.name());
        if keys.next().is_some() {
            warn(
                "only the first key of the store is used: remove the others with `keytool -delete`",
            );
        }
        let key = match key {
            Key::Encrypted(der) => PrivateKeyDer::Pkcs8(decrypt_key(&der, &passwords)?.into()),
            Key::Plain(key) => {
                if let Some(Password { setting, .. }) = key_password {
                    warn(&format!(
                        "{setting} has no effect: the key is not encrypted"
                    ));
                }
                key
            }
        };
        crypto::certified_key(chain, key)
    }

    fn trust(&self, bytes: &[u8]) -> Result<Trust> {
        let Entries { keys, mut trusted } = self.entries(bytes)?;
        // As in Java, a key's own certificate is trusted, and its authorities are not.
        trusted.extend(keys.into_iter().filter_map(|it| it.1.into_iter().next()));
        ensure!(
            !trusted.is_empty(),
            "the trust store has no certificate: it needs that of the authority, in PEM, JKS or PKCS12"
        );
        Trust::new(trusted)
    }
}

/// Tries each password: keytool ignores `-keypass` for PKCS12, and uses that of the store.
fn decrypt_key(der: &[u8], passwords: &[&Password]) -> Result<Vec<u8>> {
    for text in passwords.iter().map(|it| &*it.text).chain([""]) {
        match encryption::decrypt_key(der, text) {
            Err(error) if error.is::<WrongPassword>() => {}
            other => return other,
        }
    }
    match passwords.first() {
        Some(Password { setting, .. }) => bail!(
            "{setting} does not open the private key: set {KEY_PASSWORD} to the password of the key"
        ),
        None => bail!("the private key is encrypted: set {KEY_PASSWORD}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{path, read};

    fn entries(bytes: &[u8]) -> Result<Entries> {
        let settings = [("s.location", "store"), ("s.password", "of-the-store")];
        Source::of(&Properties::new(settings), "s", &["key"])?
            .unwrap()
            .entries(bytes)
    }

    #[test]
    fn a_damaged_store_is_refused() {
        for (name, step) in [("trust.jks", 1), ("plain.p12", 97)] {
            let whole = std::fs::read(path(name)).unwrap();
            assert!(entries(&whole).is_ok());
            for at in (4..whole.len()).step_by(step) {
                let mut changed = whole.clone();
                changed[at] ^= 1;
                assert!(
                    entries(&changed).is_err() && entries(&whole[..at]).is_err(),
                    "{name}: {at}"
                );
            }
        }
    }

    #[test]
    fn a_store_without_encryption_needs_no_password() {
        let bytes = std::fs::read(path("plain.p12")).unwrap();
        assert_eq!(super::pkcs12::parse(&bytes, None).unwrap().keys.len(), 1);
    }

    #[test]
    fn pem_is_read_as_windows_saves_it() {
        let text = format!("\u{feff}{}{}", read("aes.key"), read("v1.crt")).replace('\n', "\r\n");
        let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [text.as_bytes(), &utf16] {
            let Entries { keys, trusted } = entries(bytes).unwrap();
            assert_eq!((keys.len(), trusted.len()), (1, 1));
        }
    }
}
