//! Keeps huge direct writes from filling the queue of a device (docs/internals/storage.md).
//!
//! The sync of a small record waits for all that the device has got before. So while there are such
//! syncs, huge writes go in steps, and share a window.

use std::collections::VecDeque;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

/// A larger write is huge. A group of the journal is not.
pub(super) const WHOLE_BYTES_MAX: u64 = 2 << 20;
const WINDOW_BYTES: usize = 4 << 20;
/// A cloud disk counts so much as one operation.
const STEP_UNIT_BYTES: usize = 256 << 10;
/// After an urgent sync, the next one is expected for so long.
const EXPECTED: Duration = Duration::from_secs(2);
/// A device that never syncs so fast needs a long queue for its rate: it seeks, or it is far away.
const QUICK_SYNC: Duration = Duration::from_millis(3);

/// The huge writes to one file system.
#[derive(Debug, Default)]
pub(super) struct HugeWrites(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    running: usize,
    /// Stays `None` on a device that has never had a quick sync.
    last_urgent_sync: Option<Instant>,
}

impl HugeWrites {
    pub(super) fn note_urgent_sync(&self, began: Instant, now: Instant) {
        let last = &mut self.lock().last_urgent_sync;
        if last.is_some() || now - began <= QUICK_SYNC {
            *last = Some(now);
        }
    }

    /// Calls `write` with the offset and the buffers of each step.
    pub(super) fn run(
        &self,
        mut offset: u64,
        buffers: Vec<Bytes>,
        now: Instant,
        mut write: impl FnMut(u64, &[Bytes]) -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut rest, mut result) = (VecDeque::from(buffers), Ok(()));
        self.lock().running += 1;
        while !rest.is_empty() && result.is_ok() {
            let step = take(&mut rest, self.step_bytes(now));
            result = write(offset, &step);
            offset += step.iter().map(|it| it.len() as u64).sum::<u64>();
        }
        self.lock().running -= 1;
        result
    }

    fn step_bytes(&self, now: Instant) -> usize {
        let state = self.lock();
        match state.last_urgent_sync.is_some_and(|it| now < it + EXPECTED) {
            true => (WINDOW_BYTES / state.running / STEP_UNIT_BYTES).max(1) * STEP_UNIT_BYTES,
            false => usize::MAX,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn take(buffers: &mut VecDeque<Bytes>, mut bytes: usize) -> Vec<Bytes> {
    let mut taken = Vec::new();
    while let Some(whole) = buffers.pop_front_if(|it| it.len() <= bytes) {
        bytes -= whole.len();
        taken.push(whole);
    }
    taken.extend(
        buffers
            .front_mut()
            .filter(|_| bytes > 0)
            .map(|it| it.split_to(bytes)),
    );
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes 7 MiB from three buffers, and returns the MiB of each step.
    fn steps(writes: &HugeWrites, now: Instant) -> Vec<usize> {
        let content = Bytes::from((0..=250).collect::<Vec<u8>>().repeat(30_000)).slice(..7 << 20);
        let buffers = [0..4096, 4096..6 << 20, 6 << 20..7 << 20].map(|it| content.slice(it));
        let (mut file, mut steps) = (Vec::new(), Vec::new());
        let write = |offset, step: &[Bytes]| {
            assert_eq!(offset, 8192 + file.len() as u64);
            steps.push(step.concat().len() >> 20);
            file.extend(step.concat());
            Ok(())
        };
        writes.run(8192, buffers.into(), now, write).unwrap();
        assert!(file == content);
        steps
    }

    #[test]
    fn only_a_quick_device_with_urgent_syncs_gets_steps() {
        let (writes, began) = (HugeWrites::default(), Instant::now());
        let now = began + 2 * QUICK_SYNC;
        writes.note_urgent_sync(began, now);
        assert_eq!(steps(&writes, now), [7]);
        writes.note_urgent_sync(now, now);
        assert_eq!(steps(&writes, now), [4, 3]);
        assert_eq!(steps(&writes, now + EXPECTED), [7]);
        writes.note_urgent_sync(now, now + EXPECTED);
        assert_eq!(steps(&writes, now + EXPECTED), [4, 3]);
    }

    #[test]
    fn writes_share_the_window_and_end_at_an_error() {
        let (writes, now) = (HugeWrites::default(), Instant::now());
        writes.note_urgent_sync(now, now);
        let failing = |offset, _: &[Bytes]| {
            assert_eq!((offset, steps(&writes, now)), (0, vec![2, 2, 2, 1]));
            Err(io::ErrorKind::StorageFull.into())
        };
        assert!(
            writes
                .run(0, vec![vec![0; 8 << 20].into()], now, failing)
                .is_err()
        );
        assert_eq!(steps(&writes, now), [4, 3]);
    }
}
