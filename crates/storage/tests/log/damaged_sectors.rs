//! Damages sectors of acknowledged records after an unclean stop, in many logs. The damage must be
//! reported and never count as a torn tail.

use ottla_storage::LogConfig;
use types::NextOffset;

use crate::common;
use crate::common::ten::{Batches, segment};
use crate::common::{Draw, Log, MemDisk, SECTOR, append, batch, config, create, flush, now, open};

const LOGS: u64 = 60;

fn large_segments() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        ..config()
    }
}

/// A log that was killed when everything was durable.
struct Killed {
    disk: MemDisk,
    batches: Batches,
    /// The start of the last sync. Its claim confirms everything before.
    confirmed: usize,
}

impl Killed {
    /// Writes a log like a broker: jobs with syncs, separate syncs, and writes at the same time.
    fn new(seed: u64) -> Killed {
        let disk = MemDisk::default();
        let mut log = create(&disk, &large_segments());
        let mut draw = Draw(seed);
        let mut batches = Batches::new();
        let mut confirmed = NextOffset(0);
        for round in 0..3 + draw.below(4) {
            confirmed = log.durable_end();
            if round == 0 || draw.below(3) == 0 {
                write(&mut log, &mut draw, &mut batches, true);
                continue;
            }
            for _ in 0..1 + draw.below(3) {
                write(&mut log, &mut draw, &mut batches, false);
            }
            if draw.below(2) == 0 {
                let sync = log.jobs().start_sync(true).unwrap();
                write(&mut log, &mut draw, &mut batches, false);
                log.finish_sync(now(sync));
                confirmed = log.durable_end();
            }
            let sync = log.jobs().start_sync(true).unwrap();
            log.finish_sync(now(sync));
        }
        assert_eq!(log.durable_end(), log.log_end_offset());
        let before = batches.iter().filter(|(_, next, _)| *next <= confirmed);
        let confirmed = before.map(|(_, _, bytes)| bytes.len()).sum();
        Killed {
            disk,
            batches,
            confirmed,
        }
    }

    fn len(&self) -> usize {
        self.batches.iter().map(|(_, _, bytes)| bytes.len()).sum()
    }

    /// Opens a copy of the log after `damage` to a segment. Returns what is wrong with the result.
    fn judge(&self, damage: impl FnOnce(&mut [u8])) -> Result<(), String> {
        let disk = self.disk.copy();
        disk.damage(&segment(0), |bytes| damage(bytes));
        if disk.read(&segment(0)) == self.disk.read(&segment(0)) {
            return Ok(());
        }
        let (log, recovered) = open(&disk, &large_segments()).unwrap();
        let (_, end, _) = self.batches.last().unwrap();
        if log.log_end_offset() != *end {
            return Err(format!("the log ended at {end}: {recovered:?}"));
        }
        for (base, next, stored) in &self.batches {
            let is_told = (recovered.faulty.iter())
                .any(|range| range.from.end_before() < *next && base.is_before(range.to));
            let read = log
                .reads()
                .read(*base, *next, 1, true)
                .map(|plan| now(plan.run()));
            match read {
                Ok(Ok(read)) if !is_told && read.chunks.concat() == *stored => {}
                Err(_) if is_told => {}
                read => return Err(format!("{base} is read as {read:?}: {recovered:?}")),
            }
        }
        match recovered.faulty.is_empty() {
            true => Err("no damage was found".to_owned()),
            false => Ok(()),
        }
    }
}

fn write(log: &mut Log<MemDisk>, draw: &mut Draw, batches: &mut Batches, sync: bool) {
    for _ in 0..1 + draw.below(3) {
        let (count, size) = (1 + draw.below(3), 1 + draw.below(500));
        let bytes = batch(batches.len() as u64, count, size, 100);
        batches.push(append(log, &bytes, 0));
    }
    flush(log, sync).unwrap();
}

#[test]
fn no_damaged_sector_is_taken_for_a_torn_tail() {
    let mut wrong = Vec::new();
    for seed in 0..LOGS {
        let killed = Killed::new(seed);
        let mut draw = Draw(seed ^ 0xda_3a9e);
        // All sectors of the last sync are tried, and some of the others.
        let last = killed.len() / SECTOR;
        for sector in (0..=last).filter(|sector| sector + 6 > last || sector % 5 == 0) {
            let from = sector * SECTOR;
            let records = from..killed.len().min(from + SECTOR);
            let middle = from + 1 + draw.below(records.len());
            let mut check = |what: &str, damage: &dyn Fn(&mut [u8], &mut Draw)| {
                if let Err(error) = killed.judge(|bytes| damage(bytes, &mut draw)) {
                    wrong.push(format!(
                        "log {seed}, {what} in sector {sector} of {last}: {error}"
                    ));
                }
            };
            check("a bit", &|bytes, draw| {
                bytes[middle - 1] ^= 1 << draw.below(8);
            });
            check("all records", &|bytes, draw| {
                draw.garble(&mut bytes[records.clone()]);
            });
            check("the whole sector", &|bytes, draw| {
                draw.garble(&mut bytes[from..from + SECTOR]);
            });
            // Like the end of a block from another log.
            check("garbage, then zeros", &|bytes, draw| {
                draw.garble(&mut bytes[from..middle]);
                bytes[middle..from + SECTOR].fill(0);
            });
            if records.end <= killed.confirmed {
                check("zeros", &|bytes, _| bytes[records.clone()].fill(0));
            }
        }
    }
    let first = wrong.first();
    assert!(wrong.is_empty(), "{} times; {first:?}", wrong.len());
}

#[test]
fn garbage_from_a_power_loss_is_no_damage_of_the_metadata_log() {
    common::metadata_log::power_losses_are_no_damage();
}

#[test]
fn the_metadata_log_never_loses_its_last_write_in_silence() {
    common::metadata_log::a_lost_last_write_is_damage();
}

#[test]
fn the_metadata_log_is_never_taken_for_that_of_a_deleted_topic() {
    common::metadata_log::a_wrong_topic_id_is_damage();
}

#[test]
fn a_lost_sector_is_missing_although_its_digest_fits() {
    common::collisions::a_lost_sector_is_missing_although_its_digest_fits();
}

#[test]
fn a_sector_that_only_got_zeros_is_not_missing() {
    common::collisions::a_sector_that_only_got_zeros_is_not_missing();
}
