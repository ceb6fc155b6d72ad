//! Objects as files. The local store of `object_store` would let other users read them.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::ObjectStore;
use env::objects::{
    ErrorKind, Listed, ObjectError, Page, Refusal, Request, check_key, check_prefix, check_range,
};

/// A folder, which the first put creates. Only its owner can read the files, as with the logs of a node.
///
/// A listing has one page. It includes the files of unfinished puts, whose names end with `.tmp`, so that they can be deleted.
#[derive(Clone, Debug)]
pub struct Folder {
    root: PathBuf,
    put_delay: Duration,
    get_delay: Duration,
}

impl Folder {
    /// Does not touch the disk.
    pub fn new(root: impl Into<PathBuf>) -> Folder {
        Folder {
            root: root.into(),
            put_delay: Duration::ZERO,
            get_delay: Duration::ZERO,
        }
    }

    /// Lets each put and each get wait first, as a model of a cloud's bucket for benchmarks.
    #[must_use]
    pub fn with_delays(self, put_delay: Duration, get_delay: Duration) -> Folder {
        Folder {
            put_delay,
            get_delay,
            ..self
        }
    }

    fn path(&self, key: &str) -> Result<PathBuf, ObjectError> {
        check_key(key).map(|()| self.root.join(key))
    }
}

impl ObjectStore for Folder {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> Request<'a, ()> {
        Box::pin(async move {
            let path = self.path(key)?;
            wait(self.put_delay).await;
            blocking(move || write(&path, &bytes)).await
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> Request<'a, Bytes> {
        Box::pin(async move {
            let path = self.path(key)?;
            check_range(&range)?;
            wait(self.get_delay).await;
            blocking(move || read(&path, range)).await
        })
    }

    fn list<'a>(&'a self, prefix: &'a str, _page: Option<&'a str>) -> Request<'a, Page> {
        Box::pin(async move {
            let folder = check_prefix(prefix)?.to_owned();
            let (root, prefix) = (self.root.clone(), prefix.to_owned());
            let objects = blocking(move || list(&root, folder, &prefix)).await?;
            Ok(Page {
                objects,
                next: None,
            })
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> Request<'a, ()> {
        Box::pin(async move {
            let paths: Result<Vec<_>, _> = keys.iter().map(|key| self.path(key)).collect();
            let mut paths = paths?.into_iter();
            blocking(move || paths.try_for_each(|it| if_exists(fs::remove_file(it)).map(drop)))
                .await
        })
    }
}

async fn wait(delay: Duration) {
    // Even an empty sleep lasts until the timer's next tick.
    if !delay.is_zero() {
        tokio::time::sleep(delay).await;
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, ObjectError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(error.into()))
        .map_err(|error| {
            let new = |kind| ObjectError::new(kind, error.to_string());
            match error.kind() {
                io::ErrorKind::NotFound => new(ErrorKind::NotFound),
                io::ErrorKind::PermissionDenied => new(ErrorKind::Refused(Refusal::Credentials))
                    .with_remedy("check the owner and the permissions of the folder"),
                _ => new(ErrorKind::OutcomeUnknown)
                    .with_remedy("check the path, and that its disk is mounted and has space"),
            }
        })
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let folder = path.parent().expect("a file of a store is in a folder");
    let missing = folder.ancestors().take_while(|it| !it.exists()).count();
    let mut folders = DirBuilder::new();
    folders.recursive(true).mode(0o700).create(folder)?;
    // Two tasks can put the same object at the same time.
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let number = WRITES.fetch_add(1, Ordering::Relaxed);
    let unfinished = path.with_extension(format!("{}-{number}.tmp", std::process::id()));
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&unfinished)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    if let Err(error) = written.and_then(|()| fs::rename(&unfinished, &path)) {
        // On a full disk, the remains of each try would take all space that becomes free.
        let _ = fs::remove_file(&unfinished);
        return Err(error);
    }
    let mut changed = folder.ancestors().take(missing + 1);
    changed.try_for_each(|it| File::open(it)?.sync_all())
}

fn read(path: &Path, range: Range<u64>) -> io::Result<Bytes> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    let (start, end) = (range.start.min(size), range.end.min(size));
    file.seek(SeekFrom::Start(start))?;
    let mut bytes = Vec::new();
    bytes.try_reserve_exact((end - start) as usize)?;
    file.take(end - start).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

fn list(root: &Path, folder: String, prefix: &str) -> io::Result<Vec<Listed>> {
    let (mut objects, mut folders) = (Vec::new(), vec![folder]);
    while let Some(folder) = folders.pop() {
        for entry in if_exists(fs::read_dir(root.join(&folder)))?
            .into_iter()
            .flatten()
        {
            let entry = entry?;
            let separator = if folder.is_empty() { "" } else { "/" };
            let key = format!("{folder}{separator}{}", entry.file_name().display());
            if !key.starts_with(prefix) {
                continue;
            }
            if entry.file_type()?.is_dir() {
                folders.push(key);
                continue;
            }
            // A link to a file that is gone is listed, so that its reader learns of the loss.
            let target = fs::metadata(entry.path()).or_else(|_| entry.metadata());
            if let Some(metadata) = if_exists(target)? {
                let size = metadata.len();
                objects.push(Listed { key, size });
            }
        }
    }
    Ok(objects)
}

fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}
