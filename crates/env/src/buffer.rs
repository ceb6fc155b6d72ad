//! Memory for direct I/O.

use std::alloc::{Layout, alloc_zeroed, dealloc, handle_alloc_error};
use std::fmt::Debug;
use std::ptr::NonNull;

use bytes::Bytes;

use crate::OpenMode;

/// Memory from [`Disk::write_buffer`](crate::Disk::write_buffer). Its address and length are
/// multiples of [`OpenMode::ALIGNMENT`], and do not change. It can contain old data.
#[derive(Debug)]
pub struct DiskBuffer(Box<dyn Memory>);

trait Memory: AsRef<[u8]> + AsMut<[u8]> + Debug + Send + Sync {}

impl<T: AsRef<[u8]> + AsMut<[u8]> + Debug + Send + Sync> Memory for T {}

impl DiskBuffer {
    /// `memory` is dropped with the last reader of the buffer. So it must not keep its disk, which
    /// holds the lock of a directory.
    pub fn new(
        memory: impl AsRef<[u8]> + AsMut<[u8]> + Debug + Send + Sync + 'static,
    ) -> DiskBuffer {
        DiskBuffer(Box::new(memory))
    }
}

impl AsRef<[u8]> for DiskBuffer {
    fn as_ref(&self) -> &[u8] {
        (*self.0).as_ref()
    }
}

impl AsMut<[u8]> for DiskBuffer {
    fn as_mut(&mut self) -> &mut [u8] {
        (*self.0).as_mut()
    }
}

/// A zeroed buffer whose address and length are multiples of [`OpenMode::ALIGNMENT`].
///
/// [`AlignedBuf::freeze`] keeps the address. So aligned slices of the [`Bytes`] can be written to a
/// `Direct` file.
#[derive(Debug)]
pub struct AlignedBuf {
    start: NonNull<u8>,
    len: usize,
}

#[allow(
    unsafe_code,
    reason = "the global allocator is the only way to aligned memory"
)]
mod memory {
    use super::{AlignedBuf, Layout, NonNull, OpenMode, alloc_zeroed, dealloc, handle_alloc_error};

    // SAFETY: the buffer owns its memory.
    unsafe impl Send for AlignedBuf {}
    // SAFETY: `&AlignedBuf` only reads.
    unsafe impl Sync for AlignedBuf {}

    fn layout(len: usize) -> Layout {
        Layout::from_size_align(len, OpenMode::ALIGNMENT).expect("a buffer smaller than isize::MAX")
    }

    impl AlignedBuf {
        /// A zeroed buffer of at least `len` bytes, rounded up to the alignment.
        ///
        /// # Panics
        /// If `len` is zero or too large.
        #[must_use]
        pub fn zeroed(len: usize) -> AlignedBuf {
            assert!(len > 0, "an aligned buffer is never empty");
            let len = len
                .checked_next_multiple_of(OpenMode::ALIGNMENT)
                .expect("the length is not too large");
            // SAFETY: the layout has a non-zero size.
            let start = unsafe { alloc_zeroed(layout(len)) };
            let Some(start) = NonNull::new(start) else {
                handle_alloc_error(layout(len))
            };
            AlignedBuf { start, len }
        }
    }

    impl AsRef<[u8]> for AlignedBuf {
        fn as_ref(&self) -> &[u8] {
            // SAFETY: `start` is valid for `len` initialised bytes as long as `self` exists.
            unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.len) }
        }
    }

    impl AsMut<[u8]> for AlignedBuf {
        fn as_mut(&mut self) -> &mut [u8] {
            // SAFETY: as in `as_ref`. `&mut self` is the only borrow.
            unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), self.len) }
        }
    }

    impl Drop for AlignedBuf {
        fn drop(&mut self) {
            // SAFETY: `zeroed` allocated the memory with this layout. It is freed once.
            unsafe { dealloc(self.start.as_ptr(), layout(self.len)) }
        }
    }
}

impl AlignedBuf {
    /// Converts the buffer into shared bytes at the same address.
    #[must_use]
    pub fn freeze(self) -> Bytes {
        Bytes::from_owner(self)
    }

    /// The length in bytes.
    #[must_use]
    #[allow(clippy::len_without_is_empty, reason = "never empty")]
    pub fn len(&self) -> usize {
        self.len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_its_address_when_frozen() {
        let mut buf = AlignedBuf::zeroed(5000);
        assert_eq!(buf.len(), 8192);
        buf.as_mut()[4096] = 7;
        let address = buf.as_ref().as_ptr() as usize;
        let bytes = buf.freeze();
        assert_eq!(bytes.as_ptr() as usize, address);
        assert_eq!(
            bytes.slice(4096..).as_ptr() as usize % OpenMode::ALIGNMENT,
            0
        );
        assert_eq!(bytes[4096], 7);
    }
}
