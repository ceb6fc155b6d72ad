//! Recognizes a file after it was renamed or copied, and finds the files that a rotation has put after it.
//!
//! A file is known by the bytes that were read from it, and not by its inode. So the copy that `copytruncate` makes
//! is the same file, and so is the file on another worker's mount.

use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, EntryKind, Env, File, OpenOptions};

use super::file_error;
use crate::{Context, Error, Json, Result, json};

/// So many bytes at the start of a file, and before the position, identify it.
const SAMPLE_BYTES: usize = 1024;
const COMPRESSED: [&str; 7] = [".gz", ".bz2", ".xz", ".zst", ".lz4", ".zip", ".Z"];
/// A number of this size in a name is a date, where a larger one is newer. A smaller number counts the rotations.
const DATE_MIN: i128 = 100_000;

pub(super) type Handle<E> = <<E as Env>::Disk as Disk>::File;

/// A position in a file, and what identifies the file. It is the offset of the source.
#[derive(Clone, Copy, Default)]
pub(super) struct Mark {
    pub position: u64,
    /// The hashes of the two samples. An offset that a user or Java has written has none.
    pub hashes: Option<[u64; 2]>,
    /// When the file was last written, as far as the source has seen.
    pub modified_us: Option<u64>,
}

/// The first and the last bytes before a position.
#[derive(Default)]
pub(super) struct Samples([Vec<u8>; 2]);

impl Mark {
    pub fn parse(offset: &Json) -> Result<Mark> {
        let position = (offset["position"].as_u64())
            .ok_or_else(|| Error::fatal(r#"An offset must be like {"position": 0}."#))?;
        // A user who changes only the position means the present file.
        let hashes = offset["fingerprint"].as_str().and_then(|text| {
            let (head, tail) = text
                .strip_prefix(&format!("{position}-"))?
                .split_once('-')?;
            let [head, tail] = [head, tail].map(|it| u64::from_str_radix(it, 16).ok());
            Some([head?, tail?])
        });
        Ok(Mark {
            position,
            hashes,
            modified_us: offset["modified_us"].as_u64(),
        })
    }

    pub fn offset(&self) -> Json {
        let position = self.position;
        let mut offset = json!({"position": position});
        if let Some([head, tail]) = self.hashes {
            offset["fingerprint"] = format!("{position}-{head:x}-{tail:x}").into();
        }
        if let Some(modified_us) = self.modified_us {
            offset["modified_us"] = modified_us.into();
        }
        offset
    }

    /// The samples of `file`, if it can be the file of this mark.
    pub async fn recognize(&self, file: &impl File) -> io::Result<Option<Samples>> {
        let length = self.position.min(SAMPLE_BYTES as u64);
        let head = file.read_at(0, length as usize).await?;
        let tail = file
            .read_at(self.position - length, length as usize)
            .await?;
        let is_long_enough = tail.len() as u64 == length;
        let samples = Samples([head.into(), tail.into()]);
        let fits = is_long_enough && self.hashes.is_none_or(|it| it == samples.hashes());
        Ok(fits.then_some(samples))
    }

    /// Whether `file` is a copy from before the last lines that were read.
    async fn is_continuation_of(&self, file: &impl File) -> io::Result<bool> {
        let length = self.position.min(SAMPLE_BYTES as u64) as usize;
        let head = hash(&file.read_at(0, length).await?);
        Ok(self.hashes.is_some_and(|it| it[0] == head) && file.len().await? < self.position)
    }
}

impl Samples {
    /// Adds the bytes that follow the position.
    pub fn extend(&mut self, bytes: &[u8]) {
        let [head, tail] = &mut self.0;
        head.extend_from_slice(&bytes[..bytes.len().min(SAMPLE_BYTES - head.len())]);
        tail.extend_from_slice(&bytes[bytes.len().saturating_sub(SAMPLE_BYTES)..]);
        tail.drain(..tail.len().saturating_sub(SAMPLE_BYTES));
    }

    pub fn hashes(&self) -> [u64; 2] {
        self.0.each_ref().map(|it| hash(it))
    }
}

/// FNV-1a. Stored offsets depend on it.
fn hash(bytes: &[u8]) -> u64 {
    (bytes.iter()).fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

/// `None` if the file does not exist.
pub(super) async fn open<E: Env>(context: &Context<E>, path: &Path) -> Result<Option<Handle<E>>> {
    // The file can appear as a link long after the settings were checked.
    let real = context.access().path(path).map_err(Error::fatal)?;
    match context.env().disk().open(&real, OpenOptions::READ).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some).map_err(|it| file_error(path, &it)),
    }
}

/// The files beside the live one that can be its earlier parts.
pub(super) struct Rotated<E: Env> {
    /// The one that a mark belongs to.
    pub own: Option<(Handle<E>, Samples)>,
    /// The oldest one after it that can be read, with its time.
    pub next: Option<(Handle<E>, Option<u64>)>,
    /// Those between the two, which are compressed or not allowed.
    pub unreadable: Vec<PathBuf>,
}

struct Sibling {
    name: String,
    path: PathBuf,
    modified_us: Option<u64>,
}

impl<E: Env> Rotated<E> {
    pub async fn find(context: &Context<E>, live: &Path, mark: &Mark) -> Result<Rotated<E>> {
        let mut siblings = siblings(context, live).await?;
        let mut found = Rotated {
            own: None,
            next: None,
            unreadable: Vec::new(),
        };
        let mut own = None;
        for (index, sibling) in siblings
            .iter()
            .enumerate()
            .rev()
            .filter(|_| mark.position > 0)
        {
            if let Some(file) = sibling.open(context).await?
                && let Some(samples) = mark
                    .recognize(&file)
                    .await
                    .map_err(|it| file_error(&sibling.path, &it))?
            {
                (found.own, own) = (Some((file, samples)), Some(index));
                break;
            }
        }
        let live_name = live.file_name().unwrap_or_default().to_string_lossy();
        match own {
            Some(index) => {
                let form = siblings
                    .drain(..=index)
                    .next_back()
                    .map(|it| form(&it.name));
                siblings.retain(|it| Some(self::form(&it.name)) == form);
            }
            None => {
                let is_later =
                    |it: &Sibling| mark.modified_us.is_some() && it.modified_us >= mark.modified_us;
                siblings.retain(|it| is_later(it) && is_numbered(&it.name, &live_name));
                // The oldest is what has become of the mark's file.
                if siblings.first().is_some_and(|it| is_compressed(&it.name)) {
                    siblings.remove(0);
                }
                siblings.retain(|it| it.modified_us > mark.modified_us);
            }
        }
        for sibling in siblings {
            let failed = |error| file_error(&sibling.path, &error);
            match sibling.open(context).await? {
                None => found.unreadable.push(sibling.path),
                Some(file) if file.len().await.map_err(failed)? == 0 => {}
                Some(file) if mark.is_continuation_of(&file).await.map_err(failed)? => {}
                Some(file) => {
                    found.next = Some((file, sibling.modified_us));
                    break;
                }
            }
        }
        Ok(found)
    }
}

impl Sibling {
    /// `None` if it is compressed or not allowed. If it is gone, a further rotation runs, and the task starts again.
    async fn open<E: Env>(&self, context: &Context<E>) -> Result<Option<Handle<E>>> {
        if is_compressed(&self.name) || context.access().path(&self.path).is_err() {
            return Ok(None);
        }
        let moved = || Error::retriable(format!("{} was rotated again", self.path.display()));
        open(context, &self.path).await?.ok_or_else(moved).map(Some)
    }
}

/// The other files whose names start like that of the live one, the oldest first.
async fn siblings<E: Env>(context: &Context<E>, live: &Path) -> Result<Vec<Sibling>> {
    let absolute = |it: &Path| context.access().real(it);
    let folder = live.parent().map(|it| {
        if it.as_os_str().is_empty() {
            Path::new(".")
        } else {
            it
        }
    });
    let (Some(folder), Some(stem)) = (folder.and_then(absolute), live.file_stem()) else {
        return Ok(Vec::new());
    };
    let entries = match context.env().disk().list(&folder).await {
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied
            ) =>
        {
            Vec::new()
        }
        listed => listed.map_err(|it| file_error(&folder, &it))?,
    };
    let (stem, real) = (stem.to_string_lossy(), absolute(live));
    let mut siblings = Vec::new();
    for entry in entries {
        let path = folder.join(&entry.name);
        if entry.kind == EntryKind::File
            && entry.name.starts_with(&*stem)
            && Some(&path) != real.as_ref()
        {
            let (name, modified_us) = (entry.name, context.access().modified_us(&path));
            siblings.push(Sibling {
                name,
                path,
                modified_us,
            });
        }
    }
    siblings.sort_by_cached_key(|it| (it.modified_us, age_rank(&it.name[stem.len()..])));
    Ok(siblings)
}

/// Orders the files that were written within one tick of the clock.
fn age_rank(suffix: &str) -> i128 {
    let digits: String = uncompressed(suffix)
        .chars()
        .filter(char::is_ascii_digit)
        .collect();
    match digits.parse().unwrap_or(0) {
        count @ ..DATE_MIN => -count,
        date => date,
    }
}

fn uncompressed(name: &str) -> &str {
    COMPRESSED
        .iter()
        .find_map(|it| name.strip_suffix(it))
        .unwrap_or(name)
}

fn is_compressed(name: &str) -> bool {
    uncompressed(name) != name
}

/// What the names of all rotated parts of one file have in common.
fn form(name: &str) -> String {
    uncompressed(name).replace(|it: char| it.is_ascii_digit(), "")
}

/// Whether `name` is `live` with a number or a date at its end, or with a date before its extension. `app-2.log`
/// could be the log of another program.
fn is_numbered(name: &str, live: &str) -> bool {
    let is_number = |text: &str| {
        text.starts_with(['.', '-', '_'])
            && text.contains(|it: char| it.is_ascii_digit())
            && text
                .chars()
                .all(|it| it.is_ascii_digit() || ".-_:T".contains(it))
    };
    let (name, (stem, extension)) = (
        uncompressed(name),
        live.split_at(live.rfind('.').unwrap_or(live.len())),
    );
    let middle = name
        .strip_prefix(stem)
        .and_then(|it| it.strip_suffix(extension));
    name.strip_prefix(live).is_some_and(is_number)
        || middle.is_some_and(|it| is_number(it) && age_rank(it) > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_do_not_depend_on_how_the_bytes_arrive() {
        let bytes = Vec::from_iter((0..5000).map(|it| (it % 251) as u8));
        for size in [1, 700, 1024, 5000] {
            let mut samples = Samples::default();
            bytes.chunks(size).for_each(|it| samples.extend(it));
            assert_eq!(samples.0, [&bytes[..1024], &bytes[5000 - 1024..]]);
        }
    }

    #[test]
    fn a_changed_position_voids_the_fingerprint() {
        let mark = Mark {
            position: 7,
            hashes: Some([1, 2]),
            modified_us: None,
        };
        let mut offset = mark.offset();
        assert_eq!(Mark::parse(&offset).unwrap().hashes, mark.hashes);
        offset["position"] = 3.into();
        assert_eq!(Mark::parse(&offset).unwrap().hashes, None);
    }

    #[test]
    fn rotated_names_are_told_from_other_logs() {
        for name in ["app.log.1", "app.log-20270109.gz", "app-2027-01-09.log"] {
            assert!(is_numbered(name, "app.log"), "{name}");
        }
        for name in ["app-2.log", "app2.log", "app.log.bak", "app.json.1"] {
            assert!(!is_numbered(name, "app.log"), "{name}");
        }
        assert!(age_rank(".log.2.gz") < age_rank(".log.1"));
        assert!(age_rank(".log-20270108") < age_rank(".log-20270109"));
    }
}
