//! Reuses the buffers in which logs keep their ends.
//!
//! New memory costs a page fault and the zeroing of a page for each 4 KiB, which is more than
//! everything else that is done with a batch. So when the last reader of a buffer is done, any log
//! of the node can use it again. The disk's own memory comes first, because it is written faster.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use env::{AlignedBuf, Disk, DiskBuffer, OpenMode};

/// The sizes of buffers are the powers of two in this range.
const BYTES_MIN: usize = 2 * OpenMode::ALIGNMENT;
pub(crate) const BYTES_MAX: usize = 1 << 20;
const SIZES: usize = (BYTES_MAX / BYTES_MIN).ilog2() as usize + 1;
/// The memory of the unused buffers of one size.
const SPARE_BYTES_MAX: usize = 8 << 20;

/// The source of the buffers. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Buffers {
    spare: Spare,
    take_from_disk: Option<Arc<dyn Fn(usize) -> Option<Box<dyn DiskBuffer>> + Send + Sync>>,
}

/// The unused buffers, by size. A loan keeps only these: a disk must not live as long as an answer,
/// because it holds the lock of its directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Spare(Arc<Mutex<[Vec<AlignedBuf>; SIZES]>>);

/// A buffer that is given back when it is dropped.
#[derive(Debug)]
pub(crate) enum Loan {
    OfDisk(Box<dyn DiskBuffer>),
    Own(Option<AlignedBuf>, Spare),
}

impl Buffers {
    pub(crate) fn with_disk(disk: impl Disk) -> Buffers {
        Buffers {
            spare: Spare::default(),
            take_from_disk: Some(Arc::new(move |len| disk.write_buffer(len))),
        }
    }

    /// A buffer for `len` bytes, or the largest one. It can contain the bytes of another log.
    pub(crate) fn take(&self, len: usize) -> Loan {
        let len = len.clamp(BYTES_MIN, BYTES_MAX).next_power_of_two();
        if let Some(buffer) = self.take_from_disk.as_ref().and_then(|take| take(len)) {
            assert_eq!((*buffer).as_ref().len(), len, "a disk gives what is asked");
            return Loan::OfDisk(buffer);
        }
        let used = self.spare.lock()[size_number(len)].pop();
        let buffer = used.unwrap_or_else(|| AlignedBuf::zeroed(len));
        Loan::Own(Some(buffer), self.spare.clone())
    }

    /// Frees the unused buffers.
    pub(crate) fn release(&self) {
        *self.spare.lock() = Default::default();
    }
}

impl Spare {
    fn lock(&self) -> MutexGuard<'_, [Vec<AlignedBuf>; SIZES]> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Buffers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Buffers").finish_non_exhaustive()
    }
}

fn size_number(len: usize) -> usize {
    (len / BYTES_MIN).ilog2() as usize
}

const THERE: &str = "there until it is dropped";

impl Loan {
    pub(crate) fn len(&self) -> usize {
        self.as_ref().len()
    }
}

impl AsRef<[u8]> for Loan {
    fn as_ref(&self) -> &[u8] {
        match self {
            Loan::OfDisk(buffer) => (**buffer).as_ref(),
            Loan::Own(buffer, _) => buffer.as_ref().expect(THERE).as_ref(),
        }
    }
}

impl AsMut<[u8]> for Loan {
    fn as_mut(&mut self) -> &mut [u8] {
        match self {
            Loan::OfDisk(buffer) => (**buffer).as_mut(),
            Loan::Own(buffer, _) => buffer.as_mut().expect(THERE).as_mut(),
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let Loan::Own(buffer, home) = self else {
            return;
        };
        let buffer = buffer.take().expect(THERE);
        let spare = &mut home.lock()[size_number(buffer.len())];
        if spare.len() * buffer.len() < SPARE_BYTES_MAX {
            spare.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// New buffers are zeros, so a mark tells a used one.
    fn marked(mut loan: Loan) -> Loan {
        loan.as_mut()[0] = 7;
        loan
    }

    #[test]
    fn a_buffer_comes_back_when_its_last_reader_is_gone() {
        let buffers = Buffers::default();
        let reader = Bytes::from_owner(marked(buffers.take(8192))).slice(100..200);
        let other = buffers.take(8192);
        assert_eq!(other.as_ref()[0], 0, "the first is still read");
        drop(reader);
        assert_eq!(buffers.take(8193).as_ref()[0], 0, "another size");
        assert_eq!(buffers.take(1).as_ref()[0], 7);
        buffers.release();
        assert_eq!(buffers.take(1).as_ref()[0], 0);
    }

    #[test]
    fn a_loan_does_not_keep_the_disk() {
        let disk = Arc::new(|_| None);
        let buffers = Buffers {
            spare: Spare::default(),
            take_from_disk: Some(disk.clone()),
        };
        let _loan = buffers.take(1);
        drop(buffers);
        assert_eq!(Arc::strong_count(&disk), 1);
    }

    #[test]
    fn few_unused_buffers_are_kept() {
        let buffers = Buffers::default();
        let twenty = || [(); 20].map(|()| buffers.take(usize::MAX));
        drop(twenty().map(marked));
        let used = twenty().iter().filter(|it| it.as_ref()[0] == 7).count();
        assert_eq!(used * BYTES_MAX, SPARE_BYTES_MAX);
    }
}
