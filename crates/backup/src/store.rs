//! Where backups are: a folder, or a bucket of object storage.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use admin::exit::{Exit, Failure};
use anyhow::{Result, bail};
use bytes::Bytes;
use clap::{Args, ValueEnum};
use env::ObjectStore;
use env::objects::{ErrorKind, ObjectError, Refusal, RetryPolicy, Retrying, WHOLE};
use env_tokio::TokioClock;

use super::key::Key;

const TIMEOUT: Duration = Duration::from_secs(300);
/// The pauses between the tries of a request to a bucket.
const PAUSES_MS: [u64; 5] = [100, 400, 1_500, 4_000, 10_000];

#[derive(Debug, Args)]
pub(super) struct Location {
    /// A folder, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    ///
    /// S3 needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. AWS_SESSION_TOKEN, AWS_REGION,
    /// AWS_ENDPOINT_URL and AWS_CA_BUNDLE are optional. Google Cloud Storage needs GOOGLE_APPLICATION_CREDENTIALS.
    /// Azure needs AZURE_STORAGE_ACCOUNT, and AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN.
    #[arg(value_name = "LOCATION")]
    location: String,
    /// With `role`, a bucket without keys in the variables uses the role of this machine or pod [default: keys].
    #[arg(long, value_name = "SOURCE")]
    credentials: Option<Credentials>,
    /// The key that encrypts all backups in this location: a file with at least 32 random characters.
    ///
    /// `openssl rand -base64 32 > backup.key` makes one. Without it, nobody can restore these backups.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Credentials {
    Keys,
    Role,
}

impl Location {
    /// For the commands that read backups.
    pub fn open_existing(&self) -> Result<Store> {
        let store = self.open()?;
        if (self.folder()).is_some_and(|it| matches!(it.try_exists(), Ok(false))) {
            let what = format!("{store} has no backup: the folder does not exist");
            bail!(Failure::new(Exit::NotFound, what).next("check the path"));
        }
        Ok(store)
    }

    pub fn open(&self) -> Result<Store> {
        let objects: Arc<dyn ObjectStore> = match (self.folder(), self.credentials) {
            (Some(folder), None) => Arc::new(objects::Folder::new(folder)),
            (Some(_), Some(_)) => bail!(
                Failure::usage(format!(
                    "{} is a folder, and takes no credentials",
                    self.location
                ))
                .next("leave out `--credentials`")
            ),
            (None, credentials) => Arc::new(self.bucket(credentials)?),
        };
        Ok(Store {
            name: self.location.trim_end_matches('/').to_owned(),
            objects,
            is_folder: self.folder().is_some(),
            key: self.key_file.as_deref().map(Key::read).transpose()?,
        })
    }

    fn folder(&self) -> Option<&Path> {
        match self.location.split_once("://") {
            None => Some(Path::new(&self.location)),
            Some(("file", path)) if path.starts_with('/') => Some(Path::new(path)),
            Some(_) => None,
        }
    }

    fn bucket(&self, credentials: Option<Credentials>) -> Result<Retrying<TokioClock>, Failure> {
        let credentials = match credentials {
            None | Some(Credentials::Keys) => objects::Credentials::Keys,
            Some(Credentials::Role) => objects::Credentials::Role,
        };
        let bucket = objects::open(&self.location, credentials).map_err(|error| Failure {
            next: error.remedy,
            ..Failure::usage(error.message)
        })?;
        let policy = RetryPolicy {
            timeout: TIMEOUT,
            pauses: PAUSES_MS.map(Duration::from_millis).into(),
        };
        Ok(Retrying::new(bucket, TokioClock::new(), policy))
    }
}

pub(super) type Files = BTreeMap<String, u64>;

/// Whether the error is that a file does not exist.
pub(super) fn is_missing(error: &anyhow::Error) -> bool {
    admin::exit::of(error) == Some(Exit::NotFound)
}

/// Files in folders. A file is complete or missing.
pub(super) struct Store {
    name: String,
    objects: Arc<dyn ObjectStore>,
    is_folder: bool,
    /// Encrypts manifests and chunks.
    pub key: Option<Key>,
}

impl Store {
    #[cfg(test)]
    pub fn of(objects: impl ObjectStore) -> Store {
        Store {
            name: "bucket".to_owned(),
            objects: Arc::new(objects),
            is_folder: false,
            key: None,
        }
    }

    /// The names of the files in a folder, with their sizes.
    pub async fn list(&self, folder: &'static str) -> Result<Files> {
        let (prefix, mut files, mut next) = (format!("{folder}/"), Files::new(), None);
        loop {
            let page = self.objects.list(&prefix, next.as_deref()).await;
            let page = page.map_err(|it| self.failure("list", folder, it))?;
            for it in &page.objects {
                let name = it.key.strip_prefix(&prefix).filter(|it| !it.contains('/'));
                files.extend(name.map(|name| (name.to_owned(), it.size)));
            }
            next = page.next;
            if next.is_none() {
                return Ok(files);
            }
        }
    }

    /// Whether the file has exactly `size` bytes. Reads only its last one.
    pub async fn has_size(&self, folder: &str, name: String, size: u64) -> Result<bool> {
        let key = format!("{folder}/{name}");
        let end = size.saturating_sub(1)..size.saturating_add(1);
        match self.objects.get(&key, end).await {
            Ok(bytes) => Ok(bytes.len() == 1),
            Err(error) if error.kind == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(self.failure("read", &key, error)),
        }
    }

    /// What is stored for this content. See [`Key::encrypt`].
    pub fn encrypted(&self, label: &str, content: Bytes) -> Result<Bytes> {
        match &self.key {
            Some(key) => key.encrypt(label, &content),
            None => Ok(content),
        }
    }

    pub async fn get(&self, folder: &str, name: String) -> Result<Bytes> {
        let key = format!("{folder}/{name}");
        let read = self.objects.get(&key, WHOLE).await;
        read.map_err(|it| self.failure("read", &key, it))
    }

    /// Returns when the file is durable.
    pub async fn put(&self, folder: &str, name: String, bytes: Bytes) -> Result<()> {
        let key = format!("{folder}/{name}");
        let written = self.objects.put(&key, bytes).await;
        written.map_err(|it| self.failure("write", &key, it))
    }

    /// The file need not exist. Returns false if a retention policy or a hold protects it.
    pub async fn delete(&self, folder: &str, name: String) -> Result<bool> {
        let keys = [format!("{folder}/{name}")];
        match self.objects.delete(&keys).await {
            Ok(()) => Ok(true),
            Err(error) if error.kind == ErrorKind::Refused(Refusal::Locked) => Ok(false),
            Err(error) => Err(self.failure("delete", &keys[0], error)),
        }
    }

    fn failure(&self, verb: &str, key: &str, error: ObjectError) -> anyhow::Error {
        let exit = match error.kind {
            ErrorKind::NotFound | ErrorKind::Refused(Refusal::NoBucket) => Exit::NotFound,
            ErrorKind::Refused(Refusal::Credentials) => Exit::NotAuthorised,
            ErrorKind::OutcomeUnknown if self.is_folder => Exit::Failed,
            ErrorKind::OutcomeUnknown | ErrorKind::Refused(Refusal::Tls) => Exit::Unreachable,
            ErrorKind::Refused(_) => Exit::Failed,
        };
        let failure = Failure {
            next: error.remedy,
            ..Failure::new(exit, error.message)
        };
        anyhow::Error::new(failure).context(format!("cannot {verb} {self}/{key}"))
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
