//! The file `quorum-replica` in the log directory: which replica of the metadata log this node is,
//! and where the other voters were last. A node that has always been alone has none.
//!
//! A replica starts with the id of its log directory. If it loses its metadata log, it takes a new
//! id. So it is no voter any more, and cannot vote with what is left. Its partitions are not affected.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::{Disk, Env, watch};
use metadata::Image;
use peers::Address;
use raft::ReplicaKey;
use serde::{Deserialize, Serialize};
use storage::error::StorageError;
use storage::format::files;
use types::Uuid;

use super::open::read_small;
use super::voters;
use crate::Status;

const NAME: &str = "quorum-replica";

#[derive(Clone)]
pub struct Identity {
    pub key: ReplicaKey,
    /// The other voters.
    pub voters: Vec<Address>,
    /// Whether the file exists.
    pub is_stored: bool,
    /// Whether this node may have seen a founding committed. Then it founds no cluster.
    pub(crate) was_member: bool,
    /// Whether the file is damaged. `key` is then a new one, which is not stored yet.
    pub(crate) is_damaged: bool,
    path: PathBuf,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Form {
    directory_id: String,
    voters: Vec<Address>,
    /// The replica lost its log before it had seen a founding committed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    may_found: bool,
}

impl Identity {
    /// Without the file the replica is `key`. With a damaged one it gets the id `fresh`.
    pub(crate) async fn load(
        disk: &impl Disk,
        log_dir: &Path,
        key: ReplicaKey,
        fresh: Uuid,
    ) -> Result<Identity, StorageError> {
        let mut identity = Identity {
            key,
            voters: Vec::new(),
            is_stored: true,
            was_member: true,
            is_damaged: false,
            path: log_dir.join(NAME),
        };
        match read(disk, log_dir).await {
            Ok(None) => (identity.is_stored, identity.was_member) = (false, false),
            Ok(Some((directory_id, form))) => {
                identity.key.directory_id = directory_id;
                identity.voters = form.voters;
                identity.was_member = !form.may_found;
            }
            Err(error @ StorageError::Damaged { .. }) => {
                tracing::error!(event = "metadata_damaged", %error,
                    "this node does not know which voter it is");
                (identity.key.directory_id, identity.is_damaged) = (fresh, true);
            }
            Err(error) => return Err(error),
        }
        Ok(identity)
    }

    pub(crate) async fn renew(
        &mut self,
        disk: &impl Disk,
        fresh: Uuid,
    ) -> Result<(), StorageError> {
        self.key.directory_id = fresh;
        self.store(disk).await
    }

    pub(crate) async fn store(&mut self, disk: &impl Disk) -> Result<(), StorageError> {
        (self.is_stored, self.is_damaged) = (true, false);
        let form = Form {
            directory_id: self.key.directory_id.to_string(),
            voters: self.voters.clone(),
            may_found: !self.was_member,
        };
        let text = serde_json::to_vec(&form).expect("numbers and texts always print");
        files::replace_durably(disk, &self.path, text.into())
            .await
            .map_err(StorageError::io(&self.path))
    }

    /// Keeps the addresses in the file up to date.
    pub async fn follow<E: Env>(
        mut self,
        env: E,
        mut applied: watch::Receiver<Arc<Image>>,
        mut status: watch::Receiver<Status>,
    ) {
        // A member founds no cluster. So the file must wait until the founding is committed.
        if applied
            .wait_for(|image| image.position().0.0 > 0)
            .await
            .is_err()
        {
            return;
        }
        self.was_member = true;
        loop {
            let all = status.borrow_and_update().voters.clone();
            let others = voters::others(&all, self.key.id);
            if others != self.voters && (!others.is_empty() || all.is_only(self.key)) {
                self.voters = others;
                if let Err(error) = self.store(env.disk()).await {
                    tracing::warn!(event = "metadata_write_failed",
                        %error, "the addresses of the voters could not be stored");
                }
            }
            if status.changed().await.is_err() {
                return;
            }
        }
    }
}

/// The directory id in the file, and the rest of it. `None` if there is no file.
pub(crate) async fn read(
    disk: &impl Disk,
    log_dir: &Path,
) -> Result<Option<(Uuid, Form)>, StorageError> {
    let path = log_dir.join(NAME);
    let Some(bytes) = read_small(disk, &path).await? else {
        return Ok(None);
    };
    let form = serde_json::from_slice::<Form>(&bytes).ok();
    let read = form.and_then(|form| Some((form.directory_id.parse().ok()?, form)));
    let reason = "is damaged".into();
    read.map(Some).ok_or(StorageError::Damaged { path, reason })
}
