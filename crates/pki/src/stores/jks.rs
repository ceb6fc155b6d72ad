//! Java's own format of stores (`sun.security.provider.JavaKeyStore`).
//!
//! A header is followed by the entries, and by a SHA-1 of the password and all before it.

use anyhow::{Context as _, Result, ensure};
use rustls::pki_types::CertificateDer;
use sha1::{Digest, Sha1};
use subtle::ConstantTimeEq;

use super::{Entries, Key, WrongPassword};

const DAMAGED: &str = "the JKS store is damaged or cut off: copy it again, as a binary file";
const HASH_BYTES: usize = 20;
/// Java puts these words between the password and the content.
const WHITENER: &[u8] = b"Mighty Aphrodite";
const KEY_ENTRY: u32 = 1;
const CERTIFICATE_ENTRY: u32 = 2;

/// As in Java, the content is checked only if there is a password.
pub(super) fn parse(bytes: &[u8], password: Option<&str>) -> Result<Entries> {
    let mut reader = Reader(bytes);
    let entries = reader.entries().context(DAMAGED)?;
    let content = &bytes[..bytes.len() - reader.0.len()];
    let stored = reader.take(HASH_BYTES).context(DAMAGED)?;
    if let Some(password) = password {
        let computed = hash(&[&utf16(password), WHITENER, content]);
        ensure!(bool::from(computed.ct_eq(stored)), WrongPassword);
    }
    Ok(entries)
}

/// Opens a key: a salt, the key XOR a chain of hashes, and a hash of the key. `None` if the password is wrong.
pub(super) fn unprotect(protected: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = protected.split_first_chunk::<HASH_BYTES>()?;
    let (encrypted, check) = rest.split_last_chunk::<HASH_BYTES>()?;
    let password = utf16(password);
    let hashes = std::iter::successors(Some(*salt), |last| Some(hash(&[&password, last])));
    let stream = hashes.skip(1).flatten();
    let key = Vec::from_iter(encrypted.iter().zip(stream).map(|(byte, mask)| byte ^ mask));
    bool::from(hash(&[&password, &key]).ct_eq(check)).then_some(key)
}

fn hash(parts: &[&[u8]]) -> [u8; HASH_BYTES] {
    Sha1::digest(parts.concat()).into()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(&mut self) -> Option<Entries> {
        let (_magic, _version) = (self.number()?, self.number().filter(|it| *it == 2)?);
        let mut entries = Entries::default();
        for _ in 0..self.number()? {
            let (kind, _alias, _created) = (self.number()?, self.text()?, self.take(8)?);
            match kind {
                KEY_ENTRY => {
                    let key = Key::Encrypted(self.bytes()?.to_vec());
                    let chain = (0..self.number()?).map(|_| self.certificate());
                    entries.keys.push((key, chain.collect::<Option<_>>()?));
                }
                CERTIFICATE_ENTRY => entries.trusted.push(self.certificate()?),
                _ => return None,
            }
        }
        Some(entries)
    }

    fn certificate(&mut self) -> Option<CertificateDer<'static>> {
        let _format = self.text()?;
        Some(self.bytes()?.to_vec().into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.number()?;
        self.take(length.try_into().ok()?)
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let length = u16::from_be_bytes(self.take(2)?.try_into().ok()?);
        self.take(length.into())
    }

    fn number(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.take(4)?.try_into().ok()?))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }
}
