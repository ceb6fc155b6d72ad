//! Tells a new disk from one that is not mounted. Both look like an empty directory.
//!
//! The file `log-dirs` in the first directory has the id and the path of each further one. An empty directory is new
//! only if none of those is unaccounted for. The node's registration has the ids too, but it can be read only later,
//! and it forgets a directory at the first start without it.

use std::path::{Path, PathBuf};

use env::Disk;
use storage::{StorageError, format::files};
use types::Uuid;

const NAME: &str = "log-dirs";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Roster(Vec<(Uuid, PathBuf)>);

/// What a further entry of `log.dirs` holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Own(Uuid),
    /// It has no `meta.properties`.
    Unformatted,
    /// It cannot be read, or belongs to somebody else.
    Unusable,
}

/// The other log directories of the node whose first one is `first`, as of its last start.
pub async fn further_log_dirs(disk: &impl Disk, first: &Path) -> Vec<PathBuf> {
    let roster = Roster::load(disk, first).await.unwrap_or_default();
    roster.0.into_iter().map(|(_, path)| path).collect()
}

impl Roster {
    /// `None` if the file is missing or damaged.
    pub async fn load(disk: &impl Disk, first: &Path) -> Option<Roster> {
        let bytes = files::read_whole(disk, &first.join(NAME)).await.ok()??;
        let rows: Vec<(String, PathBuf)> = serde_json::from_slice(&bytes).ok()?;
        let rows = (rows.into_iter()).map(|(id, path)| Some((id.parse().ok()?, path)));
        rows.collect::<Option<_>>().map(Roster)
    }

    pub async fn store(&self, disk: &impl Disk, first: &Path) -> Result<(), StorageError> {
        let rows = (self.0.iter()).map(|(id, path)| (id.to_string(), path.to_string_lossy()));
        let text = serde_json::to_vec(&Vec::from_iter(rows)).expect("texts always print");
        let path = first.join(NAME);
        let stored = files::replace_durably(disk, &path, text.into()).await;
        stored.map_err(StorageError::io(&path))
    }

    /// Stands in for the file of a node that has run without one. Any of its directories may have had logs.
    pub fn assumed(paths: &[PathBuf]) -> Roster {
        Roster(paths.iter().map(|it| (Uuid::ZERO, it.clone())).collect())
    }

    pub fn push(&mut self, id: Uuid, path: &Path) {
        self.0.push((id, path.to_owned()));
    }

    pub fn has(&self, id: Uuid) -> bool {
        self.0.iter().any(|(known, _)| *known == id)
    }

    /// For each of these directories, the id of the disk that belongs there and is not there.
    pub fn expected_at(&self, dirs: &[(&Path, Content)]) -> Vec<Option<Uuid>> {
        let is_at = |id: Uuid| dirs.iter().any(|(_, it)| *it == Content::Own(id));
        // The operator has formatted another disk for this path.
        let is_replaced = |path: &Path| {
            (dirs.iter())
                .any(|(at, it)| *at == path && matches!(it, Content::Own(id) if !self.has(*id)))
        };
        let mut missing = self.0.clone();
        missing.retain(|(id, path)| !is_at(*id) && !is_replaced(path));
        let mut expected = Vec::from_iter(dirs.iter().map(|(path, content)| {
            let place = missing.iter().position(|(_, it)| it == path);
            let place = place.filter(|_| !matches!(content, Content::Own(_)));
            place.map(|it| missing.remove(it).0)
        }));
        // The mount points may have been renamed or swapped.
        for (id, (_, content)) in expected.iter_mut().zip(dirs) {
            if id.is_none() && *content == Content::Unformatted {
                *id = missing.pop().map(|it| it.0);
            }
        }
        expected
    }
}

#[cfg(test)]
mod tests {
    use super::Content::{Own, Unformatted, Unusable};
    use super::*;

    #[test]
    fn an_empty_directory_is_new_only_if_no_disk_is_missing() {
        let [b, c, new] = [1, 2, 3].map(|it| Uuid([it; 16]));
        let roster = Roster(vec![(b, "/b".into()), (c, "/c".into())]);
        let check = |dirs: &[(&str, Content)], expected: &[Option<Uuid>]| {
            let dirs = Vec::from_iter(dirs.iter().map(|(path, it)| (Path::new(path), *it)));
            assert_eq!(roster.expected_at(&dirs), expected, "{dirs:?}");
        };
        let empty = |path| (path, Unformatted);
        check(&[("/b", Own(b)), empty("/c/")], &[None, Some(c)]);
        check(&[("/b", Own(c)), empty("/c")], &[None, Some(b)]);
        check(&[("/b", Own(b)), empty("/renamed")], &[None, Some(c)]);
        check(&[("/c", Own(c)), ("/b", Own(b)), empty("/d")], &[None; 3]);
        check(&[("/b", Own(b)), ("/d", Own(c)), empty("/c")], &[None; 3]);
        check(&[("/b", Own(b)), ("/c", Own(new)), empty("/d")], &[None; 3]);
        check(
            &[empty("/d"), ("/b", Unusable), empty("/c")],
            &[None, Some(b), Some(c)],
        );
    }
}
