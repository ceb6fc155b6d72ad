//! The file with the keys that encrypt the secrets of stored connectors.
//!
//! Each line is a key. The first encrypts, and all decrypt. The file is read for each use, so a new key needs no
//! restart. A seal is `ID:BASE64`, where the id names the key, and the rest is a random nonce and AES-256-GCM.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use admin::exit::Failure;
use base16ct::lower::encode_string as hex;
use base64::prelude::{BASE64_STANDARD, Engine};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};

/// 128 bits as hexadecimal digits.
const KEY_BYTES_MIN: usize = 32;

pub(crate) struct KeyFile {
    /// The file of `--key-file`.
    given: Option<PathBuf>,
    /// It is created when it is first needed. Beside a given file, it only decrypts.
    default: Option<PathBuf>,
}

struct Key {
    id: String,
    cipher: LessSafeKey,
}

impl KeyFile {
    pub fn new(given: Option<PathBuf>) -> KeyFile {
        let default = config_folder().map(|it| it.join("connect.key"));
        KeyFile { given, default }
    }

    /// Checks the file of `--key-file`, so that a mistake shows at the start.
    pub fn check(&self) -> anyhow::Result<()> {
        let read = self.given.as_deref().map(read).transpose();
        Ok(read.map(drop).map_err(Failure::usage)?)
    }

    fn path(&self) -> Result<&Path, String> {
        (self.given.as_deref().or(self.default.as_deref())).ok_or_else(|| {
            "The worker has no folder for its key. Start it with --key-file FILE.".to_owned()
        })
    }

    fn current(&self) -> Result<Key, String> {
        let path = self.path()?;
        if self.given.is_none() && !path.exists() {
            create(path).map_err(|error| {
                let path = path.display();
                format!("The worker cannot create {path}: {error}. Start it with --key-file FILE.")
            })?;
        }
        Ok(read(path)?.swap_remove(0))
    }
}

impl connect::Keys for KeyFile {
    fn seal(&self, secret: &[u8], context: &[u8]) -> Result<String, String> {
        let (key, nonce) = (self.current()?, random::<NONCE_LEN>());
        let (mut bytes, unique) = (secret.to_vec(), Nonce::assume_unique_for_key(nonce));
        (key.cipher
            .seal_in_place_append_tag(unique, Aad::from(context), &mut bytes))
        .expect("a configuration is far below the limit of AES-GCM");
        let encoded = BASE64_STANDARD.encode([&nonce[..], &bytes].concat());
        Ok(format!("{}:{encoded}", key.id))
    }

    fn open(&self, sealed: &str, context: &[u8]) -> Result<Vec<u8>, String> {
        let (id, encoded) = sealed.split_once(':').unwrap_or_default();
        let mut keys = self.given.as_deref().map_or(Ok(Vec::new()), read)?;
        if let Some(path) = self.default.as_deref().filter(|it| it.exists()) {
            keys.extend(read(path)?);
        }
        let key = keys.iter().find(|it| it.id == id).ok_or(
            "It was encrypted with a key that this worker lacks. Give all workers the same --key-file. If that key \
             is lost, send the secret again.",
        )?;
        let open = || {
            let mut bytes = BASE64_STANDARD.decode(encoded).ok()?;
            let (nonce, rest) = bytes.split_first_chunk_mut()?;
            let nonce = Nonce::assume_unique_for_key(*nonce);
            let opened = key.cipher.open_in_place(nonce, Aad::from(context), rest);
            Some(opened.ok()?.to_vec())
        };
        open().ok_or_else(|| {
            "Another program has changed the stored settings. Check them, and send the secret again.".to_owned()
        })
    }

    fn is_current(&self, sealed: &str) -> bool {
        let keys = self.path().and_then(read);
        keys.is_ok_and(|keys| sealed.split(':').next() == Some(&keys[0].id))
    }

    fn is_shared(&self) -> bool {
        self.given.is_some()
    }
}

/// The folder with the default key, and with the profiles of the user.
pub(crate) fn config_folder() -> Option<PathBuf> {
    let absolute =
        |name| Some(PathBuf::from(std::env::var_os(name)?)).filter(|it| it.is_absolute());
    let config = absolute("XDG_CONFIG_HOME").or_else(|| Some(absolute("HOME")?.join(".config")));
    Some(config?.join("ottla"))
}

/// At least one key.
fn read(path: &Path) -> Result<Vec<Key>, String> {
    let shown = path.display();
    let failed =
        |why: &dyn std::fmt::Display| format!("The key file {shown} cannot be read: {why}.");
    let bytes = fs::read(path).map_err(|it| failed(&it))?;
    let text = text::decode(&bytes).map_err(|it| failed(&it))?;
    let lines = text.lines().map(str::trim);
    let lines = Vec::from_iter(lines.filter(|it| !it.is_empty() && !it.starts_with('#')));
    if lines.is_empty() || lines.iter().any(|it| it.len() < KEY_BYTES_MIN) {
        return Err(format!(
            "Each line of {shown} must be a key of at least {KEY_BYTES_MIN} characters. Make one with: openssl rand -hex 32"
        ));
    }
    Ok(lines.into_iter().map(Key::new).collect())
}

/// Two workers of one user can do this at once. The link lets only one key win, and never shows a part of it.
fn create(path: &Path) -> io::Result<()> {
    let folder = path.parent().expect("the default key is in a folder");
    (DirBuilder::new().recursive(true).mode(0o700)).create(folder)?;
    let draft = path.with_extension(hex(&random::<8>()));
    let write = || {
        let mut options = File::options();
        let mut file = options
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&draft)?;
        writeln!(file, "{}", hex(&random::<32>()))?;
        file.sync_all()?;
        fs::hard_link(&draft, path)
    };
    let written = write();
    // A draft that remains has an unused key, or the same permissions as the file.
    let _ = fs::remove_file(&draft);
    match written {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
        Ok(()) => tracing::info!(
            file = %path.display(),
            "created the key for the secrets of connectors; back it up, and give it to the workers on other machines"
        ),
    }
    File::open(folder)?.sync_all()
}

impl Key {
    fn new(line: &str) -> Key {
        let master = hmac::Key::new(hmac::HMAC_SHA256, line.as_bytes());
        let derive = |purpose: &str| hmac::sign(&master, purpose.as_bytes());
        let cipher = UnboundKey::new(&AES_256_GCM, derive("ottla-connect seal").as_ref());
        Key {
            id: hex(&derive("ottla-connect id").as_ref()[..6]),
            cipher: LessSafeKey::new(cipher.expect("SHA-256 has the length of the key")),
        }
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    (SystemRandom::new().fill(&mut bytes)).expect("the operating system has random numbers");
    bytes
}
