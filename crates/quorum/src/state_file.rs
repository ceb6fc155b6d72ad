//! The file `quorum-state` contains the current epoch and this node's vote in it.
//!
//! It has Kafka's format, a line of JSON (`QuorumStateData`, version 1), with one more field for a
//! checksum. It is replaced as a whole, and durable before the node acts on it. `open` decides what
//! a node does without it.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::Disk;
use raft::{ElectionState, ReplicaKey};
use serde::{Deserialize, Serialize};
use storage::error::StorageError;
use types::{BrokerId, LeaderEpoch, Uuid};

use super::open::{directory, read_small};

pub(crate) const NAME: &str = "quorum-state";

#[derive(Clone)]
pub(crate) struct StateFile<D> {
    disk: D,
    path: PathBuf,
}

impl<D: Disk> StateFile<D> {
    pub fn new(disk: D, log_dir: &Path) -> StateFile<D> {
        let path = directory(log_dir).join(NAME);
        StateFile { disk, path }
    }

    /// Reads the file, and makes it durable.
    pub async fn load(&self) -> Result<Option<ElectionState>, StorageError> {
        let state = self.read().await?;
        if state.is_some() {
            // The last process can have ended between the rename and its sync. This one would repeat that vote
            // without storing it, and a power loss could then free it to vote for another candidate.
            let directory = self.path.parent().expect("the file is in a directory");
            let synced = self.disk.sync_dir(directory).await;
            synced.map_err(StorageError::io(directory))?;
        }
        Ok(state)
    }

    /// `None` if there is no file.
    pub async fn read(&self) -> Result<Option<ElectionState>, StorageError> {
        let bytes = read_small(&self.disk, &self.path).await?;
        let state = bytes.map(|bytes| parse(&bytes)).transpose();
        state.map_err(|reason| StorageError::damaged(&self.path, format!("is damaged ({reason})")))
    }

    /// Writes the file and makes it durable.
    pub async fn store(self, state: ElectionState) -> Result<(), StorageError> {
        let text = Bytes::from(print(&state));
        let stored = storage::format::files::replace_durably(&self.disk, &self.path, text).await;
        stored.map_err(StorageError::io(&self.path))
    }
}

/// Serialised as a struct, because a map would use random hash keys.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Form {
    leader_id: i32,
    leader_epoch: i32,
    voted_id: i32,
    voted_directory_id: String,
    #[serde(rename = "data_version")]
    data_version: i32,
    /// The CRC-32C of the line without this field. Files of format 3 and earlier have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    crc32c: Option<u32>,
}

impl Form {
    fn text(&self) -> String {
        serde_json::to_string(self).expect("numbers and a text always print")
    }
}

fn print(state: &ElectionState) -> String {
    let directory = state.voted.map_or(Uuid::ZERO, |voted| voted.directory_id);
    let mut form = Form {
        leader_id: state.leader_id.0,
        leader_epoch: state.leader_epoch.0,
        voted_id: state.voted.map_or(-1, |voted| voted.id.0),
        voted_directory_id: directory.to_string(),
        data_version: 1,
        crc32c: None,
    };
    form.crc32c = Some(records::crc32c(form.text().as_bytes()));
    form.text()
}

fn parse(bytes: &[u8]) -> Result<ElectionState, String> {
    let mut form: Form = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    if (form.crc32c.take()).is_some_and(|crc| crc != records::crc32c(form.text().as_bytes())) {
        return Err("its checksum is wrong".into());
    }
    if form.data_version != 1 {
        return Err("data_version is not 1".into());
    }
    let directory_id = (form.voted_directory_id.parse::<Uuid>())
        .map_err(|_| "votedDirectoryId is no id".to_owned())?;
    Ok(ElectionState {
        leader_epoch: LeaderEpoch(form.leader_epoch),
        leader_id: BrokerId(form.leader_id),
        voted: (form.voted_id >= 0).then_some(ReplicaKey {
            id: BrokerId(form.voted_id),
            directory_id,
        }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_stored_is_loaded() {
        let voted = ReplicaKey {
            id: BrokerId(7),
            directory_id: Uuid([9; 16]),
        };
        for voted in [None, Some(voted)] {
            let state = ElectionState {
                leader_epoch: LeaderEpoch(3),
                leader_id: BrokerId(7),
                voted,
            };
            assert_eq!(parse(print(&state).as_bytes()), Ok(state));
        }
    }

    #[test]
    fn files_with_and_without_a_checksum_open() {
        let old = r#"{"leaderId":2,"leaderEpoch":14,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#;
        let state = parse(old.as_bytes()).unwrap();
        assert_eq!((state.leader_id.0, state.leader_epoch.0), (2, 14));
        assert_eq!(print(&state), old.replace('}', r#","crc32c":3848637636}"#));
    }

    #[test]
    fn no_flipped_bit_changes_the_state() {
        let state = ElectionState {
            leader_epoch: LeaderEpoch(14),
            leader_id: BrokerId(2),
            voted: Some(ReplicaKey {
                id: BrokerId(2),
                directory_id: Uuid([9; 16]),
            }),
        };
        let text = print(&state).into_bytes();
        for bit in 0..8 * text.len() {
            let mut flipped = text.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(parse(&flipped).unwrap_or(state), state, "bit {bit}");
        }
    }

    #[test]
    fn damage_is_an_error_and_not_an_empty_vote() {
        for bad in [
            "",
            "{}",
            "null",
            "{\"leaderId\":1}",
            "{\"data_version\":1,\"leaderEpoch\":\"x\"}",
        ] {
            assert!(parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
