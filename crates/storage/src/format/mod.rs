//! The files of a log: their names, their bytes and their checksums.
//!
//! | Module | Contents |
//! |---|---|
//! | [`names`] | the names of all files |
//! | [`files`] | reads small files, and replaces them atomically |
//! | `bad_sectors` | tells an unreadable sector from a failed disk |
//! | [`state`] | `log-state`: the closed segments, the recovery point and the leader epochs |
//! | `log_start` | `log-start`: a copy of the start offset, and the permission for gaps |
//! | [`claims`], `digests` | `durable-claims`: which bytes may have been acknowledged |
//! | `epoch_note` | `durable-claims`: the leader epochs of batches that are not synced |
//! | `checkpoint` | `recovery-checkpoint`: lets recovery skip most of the active segment |
//! | [`index`] | the offset, time and transaction indexes of a segment, and its tags |
//! | [`proof`] | the chain of checksums that proves the place of a batch |
//! | [`producer_snapshot`], `epochs` | Kafka's files for producers and for leader epochs |
//! | [`batch_meta`] | what a stored batch says about its producer and its transaction |
//! | `identity` | which partition a log belongs to, and the seed of its checksums |
//! | `listing` | the files of a log, and its topic id |
//! | `forward_reader` | reads the file of a segment forward |

pub(crate) mod bad_sectors;
pub mod files;
pub(crate) mod forward_reader;
pub(crate) mod identity;
pub(crate) mod listing;
pub mod names;

pub(crate) mod log_start;
pub mod state;

pub(crate) mod checkpoint;
pub mod claims;
pub(crate) mod digests;
pub(crate) mod epoch_note;

pub mod index;
pub mod proof;

pub mod batch_meta;
pub(crate) mod epochs;
pub mod producer_snapshot;

/// The whole entries of `N` bytes in `bytes`, each as a slice that [`bytes::Buf`] can read.
fn entries<const N: usize>(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.as_chunks::<N>().0.iter().map(<[u8; N]>::as_slice)
}

/// The content of a file that is one line of text, with its checksum.
fn checked_line(body: &str) -> String {
    format!("{body} crc {:08x}\n", records::crc32c(body.as_bytes()))
}

/// The body of a [`checked_line`], or `None` if it is damaged.
fn body_of_line(bytes: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(bytes).ok()?.strip_suffix('\n')?;
    let (body, crc) = text.rsplit_once(" crc ")?;
    (u32::from_str_radix(crc, 16).ok()? == records::crc32c(body.as_bytes())).then_some(body)
}
