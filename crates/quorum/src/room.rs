//! Keeps the metadata from using up the reserve of a full disk.
//!
//! Deletions are changes of the metadata, so its log always takes records. It stays short, because a
//! full disk gets small segments and early snapshots. The snapshots stay small, because a controller
//! without room adds nothing to them.

use controller::Request;
use env::Disk;
use storage::{Log, LogConfig};

use crate::open::SEGMENT_BYTES;
use crate::snapshot::Snapshots;

/// The size of a segment, and the distance of snapshots, on a full disk.
const BYTES_WHEN_FULL: u32 = 1 << 20;

pub(crate) fn keep_log_short<D: Disk>(log: &mut Log<D>, snapshots: &mut Snapshots) {
    let is_full = log.pressure().lacks_bytes();
    if is_full {
        snapshots.make_due_from(BYTES_WHEN_FULL.into());
    }
    let segment_bytes = if is_full {
        BYTES_WHEN_FULL
    } else {
        SEGMENT_BYTES
    };
    if log.config().segment_bytes != segment_bytes {
        let config = log.config().clone();
        log.set_config(LogConfig {
            segment_bytes,
            ..config
        });
    }
}

/// Whether the request adds something that stays, and that no deletion, start or failover needs.
pub(crate) fn only_adds(request: &Request) -> bool {
    matches!(
        request,
        Request::CreateTopics(_)
            | Request::CreatePartitions(_)
            | Request::AlterClientQuotas(_)
            | Request::CreateToken(_)
            | Request::CreateAcls(_)
    )
}
