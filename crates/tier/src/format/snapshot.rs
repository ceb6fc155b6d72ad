//! A snapshot of the metadata: the cluster id, the position in the metadata log, the records of the image,
//! and a checksum of all that. Sweeps read it, and a restore founds a cluster from it.

use bytes::{BufMut, Bytes};
use controller::Record;
use metadata::Image;
use protocol::MetadataRecord;
use records::crc32c;
use state_machine::LogRecord;
use types::{ClusterId, LeaderEpoch, NextOffset};

use super::{Cursor, begin, put_bytes};

const MAGIC: &[u8; 4] = b"OTSN";

#[must_use]
pub fn encode(image: &Image) -> Bytes {
    let (mut out, (end, epoch)) = (begin(MAGIC), image.position());
    put_bytes(&mut out, image.cluster_id().as_str().as_bytes());
    out.put_i64(end.0);
    out.put_i32(epoch.0);
    for record in image.records() {
        put_bytes(
            &mut out,
            &Record::new(record).encode().value.unwrap_or_default(),
        );
    }
    out.put_u32(crc32c(&out));
    out.into()
}

/// `None` if it is damaged, or has records of a later version.
#[must_use]
pub fn decode(bytes: Bytes) -> Option<Image> {
    let mut cursor = Cursor::begin_checked(&bytes, MAGIC)?;
    let cluster_id: ClusterId = std::str::from_utf8(&cursor.bytes()?).ok()?.parse().ok()?;
    let mut image = Image::new(cluster_id);
    let (end, epoch) = (cursor.i64()?, cursor.i32()?);
    while !cursor.0.is_empty() {
        image
            .apply(&MetadataRecord::decode(cursor.bytes()?).ok()?)
            .ok()?;
    }
    (end >= 0 && epoch >= -1).then(|| {
        image.advance(NextOffset(end), LeaderEpoch(epoch));
        image
    })
}
