//! Keeps a second copy of the `meta.properties` of the first log directory, and restores the file from it.
//!
//! Without the ids in that file the node cannot open its metadata log. Kafka's format has no checksum,
//! so the copy has one, in a further line.

use std::path::Path;

use bytes::Bytes;
use env::Disk;
use storage::error::StorageError;
use storage::format::files;
use types::{BrokerId, ClusterId, Uuid};

use super::open::{directory, is_missing, read_small};

pub(crate) const NAME: &str = "meta.properties";
pub const COPY: &str = "meta.properties.copy";

/// The ids in `meta.properties`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Owner {
    pub cluster_id: ClusterId,
    pub node_id: BrokerId,
    pub directory_id: Uuid,
}

/// What is wrong with the file.
pub(crate) struct Damage {
    pub what: String,
    /// The good content, if the copy has it.
    pub copy: Option<Bytes>,
}

impl Owner {
    /// `None` if the directory is not formatted. If the file is damaged, its copy counts.
    pub async fn read(disk: &impl Disk, log_dir: &Path) -> Result<Option<Owner>, StorageError> {
        let path = log_dir.join(NAME);
        let bytes = match examine(disk, log_dir).await? {
            None => read_small(disk, &path).await?,
            Some(Damage { copy: None, what }) => {
                return Err(StorageError::Damaged { path, reason: what });
            }
            Some(Damage { copy, .. }) => copy,
        };
        Ok(bytes.and_then(|bytes| Owner::parse(&bytes)))
    }

    fn parse(bytes: &[u8]) -> Option<Owner> {
        let text = std::str::from_utf8(bytes).ok()?;
        let value = |key| {
            let mut lines = text.lines().filter_map(|line| line.split_once('='));
            Some(lines.rfind(|(name, _)| name.trim() == key)?.1.trim())
        };
        value("version").filter(|it| *it == "1")?;
        Some(Owner {
            cluster_id: value("cluster.id")?.replace('\\', "").parse().ok()?,
            node_id: BrokerId(value("node.id")?.parse().ok()?),
            directory_id: value("directory.id")?.parse().ok()?,
        })
    }
}

/// Writes `meta.properties` again if it is damaged or missing, and there is a copy.
pub async fn restore(disk: &impl Disk, log_dir: &Path) -> Result<(), StorageError> {
    // Whoever opens the directory next reports why it cannot be read.
    let Ok(Some(Damage {
        what,
        copy: Some(copy),
    })) = examine(disk, log_dir).await
    else {
        return Ok(());
    };
    let path = log_dir.join(NAME);
    (files::replace_durably(disk, &path, copy).await).map_err(StorageError::io(&path))?;
    tracing::error!(
        event = "metadata_damaged",
        "{} {what}: it is restored from {COPY}",
        path.display()
    );
    Ok(())
}

/// Brings the copy up to date. Without it the node still works, so a failure is only logged.
pub async fn keep_copy(disk: &impl Disk, log_dir: &Path) {
    let Ok(Some(text)) = read_small(disk, &log_dir.join(NAME)).await else {
        return;
    };
    if Owner::parse(&text).is_none() || read_copy(disk, log_dir).await.as_ref() == Some(&text) {
        return;
    }
    let copy = [checksum_line(&text).as_bytes(), &text].concat();
    if let Err(error) = files::replace_durably(disk, &log_dir.join(COPY), copy.into()).await {
        tracing::warn!(event = "metadata_write_failed", %error, "cannot write the file {COPY}");
    }
}

pub(crate) async fn examine(
    disk: &impl Disk,
    log_dir: &Path,
) -> Result<Option<Damage>, StorageError> {
    let copy = read_copy(disk, log_dir).await;
    let what = match read_small(disk, &log_dir.join(NAME)).await {
        // An emptied directory must not get its old id back.
        Ok(None) if is_missing(disk, &directory(log_dir)).await? => return Ok(None),
        Ok(None) => "is missing".to_owned(),
        Ok(Some(text)) if Owner::parse(&text).is_none() => "is damaged".to_owned(),
        Ok(Some(text)) if copy.as_ref().is_some_and(|it| has_flipped_id(&text, it)) => {
            "has a wrong character in an id".to_owned()
        }
        Ok(Some(_)) => return Ok(None),
        Err(StorageError::Damaged { reason, .. }) => reason,
        Err(error) => return Err(error),
    };
    Ok(Some(Damage { what, copy }))
}

/// A larger difference between two valid files is an operator's edit.
fn has_flipped_id(text: &[u8], copy: &[u8]) -> bool {
    let differences = text.iter().zip(copy).filter(|(a, b)| a != b).count();
    text.len() == copy.len() && differences == 1 && Owner::parse(text) != Owner::parse(copy)
}

async fn read_copy(disk: &impl Disk, log_dir: &Path) -> Option<Bytes> {
    let mut line = read_small(disk, &log_dir.join(COPY)).await.ok()??;
    let text = line.split_off(line.iter().position(|byte| *byte == b'\n')? + 1);
    (line == checksum_line(&text).as_bytes()).then_some(text)
}

fn checksum_line(text: &[u8]) -> String {
    format!("# crc32c {}\n", records::crc32c(text))
}
