//! FetchSnapshot (key 59): copies a snapshot to a replica whose log ends before the leader's begins.
//!
//! The replica checks the snapshot, makes it durable, and then drops its log. After a crash between
//! the last two steps, `open` drops the log.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::{Clock, Disk, Env, File, OpenOptions, Spawner};
use metadata::Image;
use partition::Cut;
use protocol::{FetchSnapshotRequest, FetchSnapshotResponse, Records, Str};
use protocol::{fetch_snapshot_request as request, fetch_snapshot_response as response};
use raft::{Input, Role, SnapshotId};
use types::{BrokerId, ErrorCode, LeaderEpoch, Mono, NextOffset, sometimes};

use super::checkpoint::{self, Snapshot};
use super::open::{contains, directory};
use super::recover::has_left_out;
use super::store::Change;
use super::wire::{TOPIC, check, only};
use super::{Job, Quorum};

pub const PIECE_BYTES_MAX: i32 = 8 << 20;
const SNAPSHOT_BYTES_MAX: i64 = 2 << 30;
/// How long the check of a snapshot's file counts.
const CHECK_MS: i64 = 10_000;

/// The file that was checked last, and when. The lock keeps at most one whole snapshot in memory.
pub(crate) type Checked = tokio::sync::Mutex<Option<(PathBuf, Mono)>>;

pub(crate) struct Download {
    from: BrokerId,
    id: SnapshotId,
    bytes: Vec<u8>,
}

impl<E: Env> Quorum<E> {
    /// If a download is running, the replica asks again when that has ended.
    pub(crate) fn download(&mut self, from: BrokerId, id: SnapshotId) {
        if !std::mem::replace(&mut self.is_downloading, true) {
            self.fetch_piece(Download {
                from,
                id,
                bytes: Vec::new(),
            });
        }
    }

    fn fetch_piece(&mut self, mut download: Download) {
        let partitions = vec![request::PartitionSnapshot {
            partition: 0,
            current_leader_epoch: self.stored.leader_epoch.0,
            snapshot_id: request::SnapshotId {
                end_offset: download.id.end.0,
                epoch: download.id.epoch.0,
            },
            position: download.bytes.len() as i64,
            replica_directory_id: self.me.directory_id,
        }];
        let is_small = self.env.buggify("quorum: small piece of a snapshot");
        let request = FetchSnapshotRequest {
            cluster_id: Some(Str::from(self.replay.image.cluster_id().as_str())),
            replica_id: self.me.id.0,
            max_bytes: if is_small {
                100
            } else {
                self.settings.controller_quorum_fetch_snapshot_max_bytes
            },
            topics: vec![request::TopicSnapshot {
                name: TOPIC,
                partitions,
            }],
        };
        let (peers, address) = (self.network.peers.clone(), self.address_of(download.from));
        let fetching = async move {
            let address = address.ok_or("the leader has no address")?;
            let response = peers
                .call(&address, &request, 0)
                .await
                .map_err(|error| error.to_string())?;
            let is_complete = download.add(&response).map_err(|error| error.to_string())?;
            Ok((download, is_complete))
        };
        self.calls
            .push(Box::pin(async move { Job::Piece(fetching.await) }));
    }

    pub(crate) fn piece_arrived(&mut self, download: Download, is_complete: bool) {
        if self
            .log
            .as_ref()
            .is_some_and(|log| log.replica.leader_id() == download.from)
        {
            self.step(Input::SnapshotProgress);
        }
        if !is_complete {
            sometimes!(Common: "a metadata snapshot comes in several pieces");
            return self.fetch_piece(download);
        }
        let (env, dir, empty) = (
            self.env.clone(),
            directory(self.logs.path()),
            self.empty.clone(),
        );
        let committed = self.committed_end();
        self.jobs.push(Box::pin(async move {
            let (id, bytes) = (download.id, download.bytes.into());
            let may_store = |image: &Image| !has_left_out(image, committed);
            let stored = checkpoint::adopt(&env, &dir, id, bytes, empty, may_store).await;
            Job::Downloaded(stored.map(Box::new).map_err(|error| error.to_string()))
        }));
    }

    pub(crate) fn download_failed(&mut self, reason: &str) {
        sometimes!(Uncommon: "the copy of a metadata snapshot fails");
        self.is_downloading = false;
        if self.network.warning.rings(self.now().mono) {
            tracing::warn!(
                event = "snapshot_copy_failed",
                reason,
                "the leader's snapshot could not be copied: trying again"
            );
        }
        self.step(Input::SnapshotFailed);
    }

    pub(crate) fn install(&mut self, snapshot: Snapshot, image: Image) {
        self.is_downloading = false;
        let may_forget = self.may_be_forgotten_by(snapshot.id);
        let Some(log) = &self.log else { return };
        let (replica, id) = (&log.replica, snapshot.id);
        // Another leader may have sent these records meanwhile, and counts on later ones.
        let is_passed =
            id.end <= replica.high_watermark() || contains(replica.epochs(), replica.log_end(), id);
        if is_passed
            || matches!(replica.role(), Role::Leader(_) | Role::Resigned)
            || id.epoch > replica.epoch()
        {
            sometimes!(Rare: "a copied snapshot is no longer needed");
            return self.step(Input::SnapshotFailed);
        }
        sometimes!(Common: "a copied snapshot replaces the metadata log");
        tracing::info!(
            end = id.end.0,
            "the leader's snapshot replaces the metadata log"
        );
        self.step(Input::SnapshotInstalled {
            snapshot: id,
            voters: snapshot.voters.clone(),
        });
        if let Some(log) = &mut self.log {
            log.store.push(Change::Cut(
                Cut::Restart {
                    at: id.end.position(),
                },
                log.replica.fence(),
            ));
        }
        self.generation += 1;
        self.snapshots.add(snapshot);
        self.replay.skip_to(image, may_forget);
    }
}

impl Download {
    /// Returns whether the snapshot is complete.
    fn add(&mut self, response: &FetchSnapshotResponse) -> Result<bool, ErrorCode> {
        check(response.error_code)?;
        let it = only(&response.topics).and_then(|topic| only(&topic.partitions));
        let it = it.ok_or(ErrorCode::INVALID_REQUEST)?;
        check(it.error_code)?;
        let piece = it
            .unaligned_records
            .clone()
            .unwrap_or_default()
            .into_bytes();
        if piece.is_empty()
            || it.position != self.bytes.len() as i64
            || it.size > SNAPSHOT_BYTES_MAX
        {
            return Err(ErrorCode::POSITION_OUT_OF_RANGE);
        }
        self.bytes.extend_from_slice(&piece);
        Ok(self.bytes.len() as i64 >= it.size)
    }
}

/// Reads a piece of a snapshot. Any replica may answer, because snapshots are committed.
///
/// # Errors
/// `KAFKA_STORAGE_ERROR` if the file is damaged.
pub async fn read_piece<E: Env>(
    env: &E,
    log_dir: &Path,
    checked: &Checked,
    request: &FetchSnapshotRequest,
) -> Result<FetchSnapshotResponse, ErrorCode> {
    let topic = only(&request.topics).filter(|it| it.name == TOPIC);
    let it = topic
        .and_then(|topic| only(&topic.partitions))
        .filter(|it| it.partition == 0);
    let it = it.ok_or(ErrorCode::INVALID_REQUEST)?;
    let request::SnapshotId { end_offset, epoch } = it.snapshot_id;
    let id = SnapshotId {
        end: NextOffset(end_offset),
        epoch: LeaderEpoch(epoch),
    };
    let path = directory(log_dir).join(checkpoint::name(id));
    let mut answer = response::PartitionSnapshot {
        snapshot_id: response::SnapshotId { end_offset, epoch },
        position: it.position,
        ..Default::default()
    };
    match read_at(
        env,
        &path,
        checked,
        it.position,
        request.max_bytes.clamp(1, PIECE_BYTES_MAX),
    )
    .await
    {
        Ok((size, piece)) => {
            (answer.size, answer.unaligned_records) =
                (size, Some(Records::from_chunks(vec![piece])))
        }
        Err(error @ ErrorCode::KAFKA_STORAGE_ERROR) => return Err(error),
        Err(error) => answer.error_code = error.0,
    }
    Ok(FetchSnapshotResponse {
        topics: vec![response::TopicSnapshot {
            name: TOPIC,
            partitions: vec![answer],
        }],
        ..Default::default()
    })
}

/// Returns the size of the file, and a piece of it. The whole file is checked before the first piece.
async fn read_at<E: Env>(
    env: &E,
    path: &Path,
    checked: &Checked,
    position: i64,
    bytes_max: i32,
) -> Result<(i64, Bytes), ErrorCode> {
    let failed = |error: std::io::Error| match error.kind() {
        std::io::ErrorKind::NotFound => ErrorCode::SNAPSHOT_NOT_FOUND,
        _ => ErrorCode::KAFKA_STORAGE_ERROR,
    };
    let file = env
        .disk()
        .open(path, OpenOptions::READ)
        .await
        .map_err(failed)?;
    let size = file.len().await.map_err(failed)? as i64;
    if !(0..size).contains(&position) {
        return Err(ErrorCode::POSITION_OUT_OF_RANGE);
    }
    let mut checked = checked.lock().await;
    let is_fresh =
        |(last, at): &(PathBuf, Mono)| last == path && env.clock().mono() < at.after_ms(CHECK_MS);
    if position == 0 && !checked.as_ref().is_some_and(is_fresh) {
        let whole = storage::format::files::read_whole(env.disk(), path)
            .await
            .map_err(failed)?;
        let checking = move || super::voters::outline(whole.unwrap_or_default());
        env.spawner()
            .offload("snapshot", checking)
            .await
            .map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?;
        *checked = Some((path.into(), env.clock().mono()));
    }
    drop(checked);
    let len = (size - position).min(bytes_max.into());
    let piece = file
        .read_at(position as u64, len as usize)
        .await
        .map_err(failed)?;
    Ok((size, piece))
}
