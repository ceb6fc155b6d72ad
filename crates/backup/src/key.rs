//! Encrypts the files of a backup.
//!
//! ```text
//! "ottla-encrypted-1\n"   32 random bytes   the content in AES-256-GCM   its tag of 16 bytes
//! ```
//!
//! Each file has a key of its own, which HKDF-SHA-256 derives from the key file and the random bytes. So no nonce is
//! used twice with one key. The tag also covers a label, so that one file cannot take the place of another.

use std::path::Path;

use admin::exit::Failure;
use anyhow::{Context as _, Result, anyhow, bail};
use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::rand::{SecureRandom, SystemRandom};

const MAGIC: &[u8] = b"ottla-encrypted-1\n";
const SALT_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
const KEY_BYTES_MIN: usize = 32;
/// How much longer an encrypted file is than its content.
pub(super) const OVERHEAD_BYTES: usize = MAGIC.len() + SALT_BYTES + TAG_BYTES;

pub(super) struct Key(Vec<u8>);

impl Key {
    pub fn read(path: &Path) -> Result<Key> {
        let name = || format!("the key file {}", path.display());
        let bytes = std::fs::read(path).with_context(|| format!("cannot read {}", name()))?;
        let key = Key::of(bytes);
        if key.0.len() < KEY_BYTES_MIN {
            let what = format!("{} has fewer than {KEY_BYTES_MIN} characters", name());
            bail!(Failure::usage(what).next("`openssl rand -base64 32 > backup.key` makes a key"));
        }
        Ok(key)
    }

    /// Editors and password managers change the encoding and the white space of a text, so those do not count.
    fn of(bytes: Vec<u8>) -> Key {
        match text::decode(&bytes) {
            Ok(text) => Key(String::from_iter(text.split_whitespace()).into_bytes()),
            Err(_) => Key(bytes),
        }
    }

    pub fn encrypt(&self, label: &str, content: &[u8]) -> Result<Bytes> {
        let salt = random::<SALT_BYTES>()?;
        let mut file = Vec::with_capacity(content.len() + OVERHEAD_BYTES);
        for part in [MAGIC, &salt, content] {
            file.extend_from_slice(part);
        }
        let (key, nonce) = self.of_file(&salt);
        let content = &mut file[MAGIC.len() + SALT_BYTES..];
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(label), content);
        let tag = tag.map_err(|_| anyhow!("a file is too large to be encrypted"))?;
        file.extend_from_slice(tag.as_ref());
        Ok(file.into())
    }

    /// `None` if the key or the label is another one, or if the file was changed.
    pub fn decrypt(&self, label: &str, file: &[u8]) -> Option<Bytes> {
        let (salt, encrypted) = file.strip_prefix(MAGIC)?.split_first_chunk()?;
        let ((key, nonce), mut content) = (self.of_file(salt), encrypted.to_vec());
        let opened = key.open_in_place(nonce, Aad::from(label), &mut content);
        let size = opened.ok()?.len();
        content.truncate(size);
        Some(content.into())
    }

    fn of_file(&self, salt: &[u8; SALT_BYTES]) -> (LessSafeKey, Nonce) {
        let secret = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let key = secret.expand(&[MAGIC], &AES_256_GCM);
        let key = LessSafeKey::new(key.expect("HKDF can make 32 bytes").into());
        (key, Nonce::assume_unique_for_key([0; NONCE_LEN]))
    }
}

pub(super) fn is_encrypted(file: &[u8]) -> bool {
    file.starts_with(MAGIC)
}

pub(super) fn random<const N: usize>() -> Result<[u8; N]> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map_err(|_| anyhow!("the operating system gives no random bytes"))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "q1Yx0n0mYl9m3cJ8S0a7hT5vB2wE6rU4iO1pA9sD7fG=";

    #[test]
    fn a_key_is_the_same_however_its_text_was_saved() {
        let file = Key::of(TEXT.into()).encrypt("a", b"content").unwrap();
        let windows = format!("\u{feff}{TEXT}\r\n");
        for saved in [
            format!(" {}\n{} \n\n", &TEXT[..20], &TEXT[20..]).into_bytes(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.into_bytes(),
        ] {
            assert_eq!(Key::of(saved).decrypt("a", &file).unwrap(), "content");
        }
        let binary = [[0xff, b' ', 0, b'\n']; 8].concat();
        assert_eq!(Key::of(binary.clone()).0, binary);
    }

    #[test]
    fn each_change_of_a_file_is_noticed() {
        let key = Key::of(TEXT.into());
        let file = key.encrypt("a", b"content").unwrap();
        assert_eq!(file.len(), 7 + OVERHEAD_BYTES);
        assert_ne!(file, key.encrypt("a", b"content").unwrap());
        assert_eq!(key.decrypt("b", &file), None);
        assert_eq!(Key::of(TEXT[1..].into()).decrypt("a", &file), None);
        for at in 0..file.len() {
            let mut changed = file.to_vec();
            changed[at] ^= 1;
            assert_eq!(key.decrypt("a", &changed), None);
            assert_eq!(key.decrypt("a", &file[..at]), None);
        }
    }
}
