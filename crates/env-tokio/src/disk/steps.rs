//! Makes the disk threads of a file system follow its [`IoSchedule`].

use std::collections::VecDeque;
use std::io;
use std::sync::Condvar;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use env::{IoClass, Mutex, SyncKind};
use flow::device::IoSchedule;
use types::Mono;

#[derive(Debug)]
pub(super) struct Steps {
    schedule: Mutex<IoSchedule>,
    changed: Condvar,
    /// The bytes that the schedule has not heard of. So small writes take no lock.
    written: AtomicU64,
    start: Instant,
}

impl Steps {
    pub(super) fn new(slow_sync: Duration) -> Steps {
        Steps {
            schedule: Mutex::new(IoSchedule::new(slow_sync)),
            changed: Condvar::new(),
            written: AtomicU64::new(0),
            start: Instant::now(),
        }
    }

    pub(super) fn note_written(&self, bytes: u64) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn note_sync(&self, class: IoClass, kind: SyncKind, took: Duration) {
        self.schedule
            .lock()
            .note_sync(class, kind, took, self.now());
    }

    /// Waits until the next step of an operation with `bytes` left may start, and calls `work` with its size.
    pub(super) fn run<T>(&self, class: IoClass, bytes: usize, work: impl FnOnce(usize) -> T) -> T {
        let mut schedule = self.schedule.lock();
        schedule.note_written(self.written.swap(0, Ordering::Relaxed));
        let step = schedule.request(class, bytes, self.now());
        self.changed.notify_all();
        drop((self.changed).wait_while(schedule, |it| !it.may_start(&step)));
        let result = work(step.bytes);
        self.schedule.lock().finish(&step);
        self.changed.notify_all();
        result
    }

    /// Calls `write` with the offset and the buffers of each step.
    pub(super) fn write(
        &self,
        class: IoClass,
        mut offset: u64,
        buffers: Vec<Bytes>,
        mut write: impl FnMut(u64, &[Bytes]) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut left: usize = buffers.iter().map(Bytes::len).sum();
        let mut rest = VecDeque::from(buffers);
        while left > 0 {
            let step = |bytes| write(offset, &take(&mut rest, bytes)).map(|()| bytes);
            let written = self.run(class, left, step)?;
            offset += written as u64;
            left -= written;
        }
        Ok(())
    }

    /// Runs background work whose cost is not its bytes, and then leaves the device to commits.
    pub(super) fn run_and_pause<T>(&self, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = work();
        let pause = self
            .schedule
            .lock()
            .pause_after(began.elapsed(), self.now());
        std::thread::sleep(pause);
        result
    }

    fn now(&self) -> Mono {
        Mono(0).after(self.start.elapsed())
    }
}

fn take(buffers: &mut VecDeque<Bytes>, mut bytes: usize) -> Vec<Bytes> {
    let mut taken = Vec::new();
    while let Some(whole) = buffers.pop_front_if(|it| it.len() <= bytes) {
        bytes -= whole.len();
        taken.push(whole);
    }
    let part = buffers.front_mut().filter(|_| bytes > 0);
    taken.extend(part.map(|it| it.split_to(bytes)));
    taken
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its commits stay expected and slow, because its clock starts in an hour.
    fn busy_device() -> Steps {
        let mut steps = Steps::new(Duration::ZERO);
        steps.start += Duration::from_secs(3_600);
        steps.note_sync(IoClass::Commit, SyncKind::Urgent, Duration::ZERO);
        steps
    }

    #[test]
    fn the_steps_of_a_write_have_all_its_bytes_and_end_at_an_error() {
        let content = Bytes::from((0..=250).collect::<Vec<u8>>().repeat(30_000)).slice(..7 << 20);
        let buffers = [0..4096, 4096..6 << 20, 6 << 20..7 << 20].map(|it| content.slice(it));
        let (device, mut file, mut sizes) = (busy_device(), Vec::new(), Vec::new());
        let full = |_, _: &[Bytes]| Err(io::ErrorKind::StorageFull.into());
        for _ in 0..3 {
            let failed = device.write(IoClass::Commit, 0, buffers.to_vec(), full);
            assert!(failed.is_err());
        }
        let write = |offset, step: &[Bytes]| {
            assert_eq!(offset, 8192 + file.len() as u64);
            sizes.push(step.concat().len() >> 20);
            file.extend(step.concat());
            Ok(())
        };
        (device.write(IoClass::Commit, 8192, buffers.into(), write)).unwrap();
        assert!(file == content);
        assert_eq!(sizes, [2, 2, 2, 1]);
    }

    #[test]
    fn the_reads_of_a_busy_device_never_overlap() {
        let (device, running) = (busy_device(), AtomicU64::new(0));
        let read = |_| {
            let others = running.fetch_add(1, Ordering::SeqCst);
            std::thread::yield_now();
            running.fetch_sub(1, Ordering::SeqCst);
            others
        };
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    for _ in 0..200 {
                        assert_eq!(device.run(IoClass::Read, 1 << 20, read), 0);
                    }
                });
            }
        });
    }
}
