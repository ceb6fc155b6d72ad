//! The checks of `ottla doctor` about a disk for the journals: whether it would pay, and whether it is one.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use admin::cluster::findings::Findings;
use admin::progress::bytes;
use anyhow::Result;
use broker::config::JOURNAL_DIR;
use broker::monitor::findings::{JOURNALS, JournalUse};
use client::Admin;
use env_tokio::TokioEnv;

use super::Checks;
use super::cluster::brokers;
use super::host::nearest_existing;

const CHECK: &str = "journal";
/// A few bursts do not count.
const DELAYED_BYTES_MIN: u64 = 256 << 20;

/// Journals that would gain nothing from a disk get no line. The health has those that do not work.
pub(super) async fn check(admin: &mut Admin<TokioEnv>, checks: &mut Checks) -> Result<()> {
    for id in brokers(admin).await? {
        let findings = Findings::ask(admin, id, &[JOURNALS]).await;
        let journals = findings.and_then(|it| it.ok()?.json::<Vec<JournalUse>>(JOURNALS));
        for journal in journals.into_iter().flatten() {
            let dir = format!("{} on broker {id}", journal.log_dir);
            if !journal.is_failing && would_gain(&journal) {
                let what = format!(
                    "the disk of {dir} is often saturated, and its journal has written {} beside {} of records",
                    bytes(journal.journal_bytes),
                    bytes(journal.segment_bytes)
                );
                let next = format!(
                    "give the journal a disk of its own with {JOURNAL_DIR}, or raise batch.size in the producers"
                );
                checks.warn(CHECK, what, next);
            }
        }
    }
    Ok(())
}

/// The journal has waited for a quarter of its bytes, and has a quarter of all that its disk writes.
fn would_gain(it: &JournalUse) -> bool {
    !it.has_own_disk
        && it.delayed_bytes >= DELAYED_BYTES_MIN.max(it.journal_bytes / 4)
        && it.journal_bytes >= it.segment_bytes / 3
}

pub(super) fn check_disk(checks: &mut Checks, journal_dir: &Path, log_dirs: &[PathBuf]) {
    let device = |dir| nearest_existing(dir).metadata().ok().map(|it| it.dev());
    let (own, name) = (device(journal_dir), journal_dir.display());
    match log_dirs.iter().find(|it| device(it) == own) {
        Some(shared) => checks.warn(
            CHECK,
            format!("{name} is on the file system of {}", shared.display()),
            format!("that gains nothing: mount the journal's disk, or remove {JOURNAL_DIR}"),
        ),
        None => checks.ok(CHECK, format!("{name} has a file system of its own")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_disk_pays_only_where_a_busy_journal_waits() {
        let gains = |has_own_disk, [journal, segment, delayed]: [u64; 3]| {
            would_gain(&JournalUse {
                log_dir: String::new(),
                has_own_disk,
                is_failing: false,
                journal_bytes: journal << 20,
                segment_bytes: segment << 20,
                delayed_bytes: delayed << 20,
            })
        };
        assert!(gains(false, [1_100, 1_000, 600]));
        assert!(!gains(true, [1_100, 1_000, 600]));
        assert!(!gains(false, [110, 100, 110]), "one burst");
        assert!(!gains(false, [11_000, 10_000, 600]), "an idle disk");
        assert!(!gains(false, [1_100, 50_000, 600]), "large batches");
    }
}
