//! Kafka's file `.kafka_cleanshutdown` has the epoch of the last process that closed all its logs. The
//! controller then knows that this broker has lost nothing (KIP-966).
//!
//! The file is never deleted. A process opens logs only after it has got a new epoch, and from then
//! on the old one means nothing.

use std::path::Path;

use env::Disk;
use serde::{Deserialize, Serialize};
use storage::format::files;

const NAME: &str = ".kafka_cleanshutdown";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Form {
    version: i32,
    broker_epoch: i64,
}

pub(crate) async fn load(disk: &impl Disk, log_dir: &Path) -> Option<i64> {
    let bytes = files::read_whole(disk, &log_dir.join(NAME)).await.ok()??;
    Some(serde_json::from_slice::<Form>(&bytes).ok()?.broker_epoch)
}

pub(crate) async fn store(disk: &impl Disk, log_dir: &Path, broker_epoch: i64) {
    let text = serde_json::to_vec(&Form {
        version: 0,
        broker_epoch,
    })
    .expect("numbers always print");
    if let Err(error) = files::replace_durably(disk, &log_dir.join(NAME), text.into()).await {
        tracing::warn!(event = "unclean_stop",
            %error, "the clean stop could not be noted: the controller will take it for a crash");
    }
}
