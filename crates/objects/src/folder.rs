//! Objects as files. The local store of `object_store` would let other users read them.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::objects::{
    ErrorKind, Listed, ObjectError, Page, Refusal, Request, check_key, check_prefix, check_range,
};
use env::{Mutex, ObjectStore};

use crate::deletes;

const CHECK_DISK: &str = "check the path, and that its disk is mounted and has space";

/// A folder, which the first put creates. Only its owner can read the files, as with the logs of a node.
///
/// A listing has one page. It includes the files of unfinished puts, whose names end with `.tmp`, so that they can be deleted.
#[derive(Clone)]
pub struct Folder {
    root: PathBuf,
    durable: Arc<DurableFolders>,
    /// Whether a request has found an object in the folder.
    has_existed: Arc<AtomicBool>,
    put_delay: Duration,
    get_delay: Duration,
}

impl Folder {
    /// Does not touch the disk.
    pub fn new(root: impl Into<PathBuf>) -> Folder {
        Folder {
            root: root.into(),
            durable: Arc::default(),
            has_existed: Arc::default(),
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

    fn note_object(&self) {
        self.has_existed.store(true, Ordering::Relaxed);
    }

    /// A missing file is a missing object only while its folder is there, or has yet to be created.
    async fn check_root(&self) -> Result<(), ObjectError> {
        let root = self.root.clone();
        if !self.has_existed.load(Ordering::Relaxed) || blocking(move || root.try_exists()).await? {
            return Ok(());
        }
        let message = "the folder of the bucket is missing, although it had objects";
        Err(ObjectError::new(ErrorKind::OutcomeUnknown, message).with_remedy(CHECK_DISK))
    }
}

impl ObjectStore for Folder {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> Request<'a, ()> {
        Box::pin(async move {
            let path = self.path(key)?;
            wait(self.put_delay).await;
            let (durable, depth) = (self.durable.clone(), key.matches('/').count());
            let written = blocking(move || write(&path, depth, &bytes, &durable)).await;
            written.map(|()| self.note_object()).map_err(|mut error| {
                // Somebody has removed the unfinished file or its folder.
                if error.kind == ErrorKind::NotFound {
                    error.kind = ErrorKind::OutcomeUnknown;
                    error.remedy = Some(CHECK_DISK.to_owned());
                }
                error
            })
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> Request<'a, Bytes> {
        Box::pin(async move {
            let path = self.path(key)?;
            check_range(&range)?;
            wait(self.get_delay).await;
            let read = blocking(move || read(&path, range)).await;
            match &read {
                Ok(_) => self.note_object(),
                Err(error) if error.kind == ErrorKind::NotFound => self.check_root().await?,
                Err(_) => {}
            }
            read
        })
    }

    fn list<'a>(&'a self, prefix: &'a str, _page: Option<&'a str>) -> Request<'a, Page> {
        Box::pin(async move {
            let folder = check_prefix(prefix)?.to_owned();
            let (root, prefix) = (self.root.clone(), prefix.to_owned());
            let objects = blocking(move || list(&root, folder, &prefix)).await?;
            if !objects.is_empty() {
                self.note_object();
            }
            Ok(Page {
                objects,
                next: None,
            })
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> Request<'a, ()> {
        Box::pin(async move {
            let paths = Vec::from_iter(keys.iter().map(|key| self.path(key)));
            deletes::combine(keys, blocking(move || remove(&paths)).await?)?;
            self.check_root().await
        })
    }
}

impl fmt::Debug for Folder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "file://{}", self.root.display())
    }
}

/// The folders whose whole path this process has synced.
///
/// That a folder exists proves nothing: another put can have created it a moment ago, or can have failed before its syncs.
#[derive(Default)]
struct DurableFolders(Mutex<BTreeSet<PathBuf>>);

impl DurableFolders {
    fn update<T>(&self, change: impl FnOnce(&mut BTreeSet<PathBuf>) -> T) -> T {
        change(&mut self.0.lock())
    }

    /// Creates a folder that is `depth` levels below the root, and makes its path durable.
    fn create(&self, folder: &Path, depth: usize) -> io::Result<()> {
        let missing = folder.ancestors().take_while(|it| !it.exists()).count();
        if missing > 0 {
            self.update(|it| it.remove(folder));
        } else if self.update(|it| it.contains(folder)) {
            return Ok(());
        }
        let mut folders = DirBuilder::new();
        folders.recursive(true).mode(0o700).create(folder)?;
        for (level, parent) in folder.ancestors().enumerate().skip(1) {
            // A folder above the root need not be readable, or on a disk that can sync.
            let synced = sync(parent);
            if level <= depth.max(missing) {
                synced?;
            }
        }
        self.update(|it| it.insert(folder.to_owned()));
        Ok(())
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
    (done.unwrap_or_else(|error| Err(error.into()))).map_err(|it| explain(&it))
}

fn explain(error: &io::Error) -> ObjectError {
    let new = |kind| ObjectError::new(kind, error.to_string());
    match error.kind() {
        io::ErrorKind::NotFound => new(ErrorKind::NotFound),
        io::ErrorKind::PermissionDenied => new(ErrorKind::Refused(Refusal::Credentials))
            .with_remedy("check the owner and the permissions of the folder"),
        io::ErrorKind::ReadOnlyFilesystem => new(ErrorKind::Refused(Refusal::Request))
            .with_remedy("mount the folder's disk for writing, and check it for errors"),
        _ => new(ErrorKind::OutcomeUnknown).with_remedy(CHECK_DISK),
    }
}

fn write(path: &Path, depth: usize, bytes: &[u8], durable: &DurableFolders) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let folder = path.parent().expect("a file of a store is in a folder");
    durable.create(folder, depth)?;
    let (unfinished, mut file) = create_unfinished(&path)?;
    let written = file.write_all(bytes).and_then(|()| file.sync_all());
    if let Err(error) = written.and_then(|()| fs::rename(&unfinished, &path)) {
        // On a full disk, the remains of each try would take all space that becomes free.
        let _ = fs::remove_file(&unfinished);
        return Err(error);
    }
    sync(folder)
}

/// Two tasks can put the same object at the same time. So can two containers, whose processes have the same id.
fn create_unfinished(path: &Path) -> io::Result<(PathBuf, File)> {
    static WRITES: AtomicU64 = AtomicU64::new(0);
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600);
    loop {
        let number = WRITES.fetch_add(1, Ordering::Relaxed);
        let unfinished = path.with_extension(format!("{}-{number}.tmp", std::process::id()));
        match options.open(&unfinished) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            file => return Ok((unfinished, file?)),
        }
    }
}

/// Returns one result for each path.
fn remove(paths: &[Result<PathBuf, ObjectError>]) -> io::Result<Vec<Result<(), ObjectError>>> {
    let (mut results, mut changed) = (Vec::new(), BTreeSet::new());
    for path in paths {
        results.push(path.as_ref().map_err(Clone::clone).and_then(|path| {
            fs::remove_file(path).map_err(|it| explain(&it))?;
            changed.extend(path.parent());
            Ok(())
        }));
    }
    // Callers delete a manifest before the files that it names. A crash must not bring back only the manifest.
    for folder in changed {
        if_exists(sync(folder))?;
    }
    Ok(results)
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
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
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            let key = format!("{folder}{separator}{name}");
            // Only root may read the folder `lost+found` of a file system.
            if !key.starts_with(prefix) || check_key(&key).is_err() || key == "lost+found" {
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
