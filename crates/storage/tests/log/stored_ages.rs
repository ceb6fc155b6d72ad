//! The lines of `log-state` about the expiry of producers.

use env::Wall;
use ottla_storage::format::state::StateFile;
use types::{NextOffset, Offset};

use crate::common::{MemDisk, append, batch, config, create, dir, flush, now, open};

const DAY_MS: i64 = 86_400_000;

#[test]
fn ages_add_up_over_clean_stops_and_a_truncation_makes_later_batches_new() {
    let disk = MemDisk::default();
    let mut log = create(&disk, &config());
    for number in 0..3 {
        append(&mut log, &batch(number, 1, 10, 0), 0);
    }
    flush(&mut log, true);
    log.maintenance().age(0, DAY_MS, true, Wall(5));
    for _ in 0..24 {
        assert_eq!(log.mark_of_age(DAY_MS), None);
        log.maintenance().age(DAY_MS / 24, DAY_MS, true, Wall(6));
        now(log.close()).unwrap();
        log = open(&disk, &config()).unwrap().0;
    }
    assert_eq!(log.mark_of_age(DAY_MS).unwrap().end, NextOffset(3));
    log.maintenance().set_expired_end(NextOffset(3));
    let (log, _) = now(log.truncate(NextOffset(2))).unwrap();
    assert_eq!(log.expired_end(), NextOffset(2));
    // Builds that do not know these lines skip them, because they start with `open`.
    let state = disk.read(&dir().join("log-state")).unwrap();
    let text = String::from_utf8_lossy(&state);
    assert!(
        text.contains("\nopen expired 2\nopen age 2 5 86400000\n"),
        "{text}"
    );
    now(log.restart_at(Offset(1), Vec::new())).unwrap();
    let state = StateFile::decode(&disk.read(&dir().join("log-state")).unwrap());
    assert_eq!(state.unwrap().ages, Default::default());
}
