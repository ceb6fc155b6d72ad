//! The label of a chunk follows its footer, and has what a manifest says about the chunk. So a lost manifest can be
//! rebuilt. The last four bytes of the chunk are the size of the label.
//!
//! A chunk of an older version has no label, and ends with the size of its footer. Its batches tell all but
//! where it begins, which compaction can hide.

use bytes::{BufMut, Bytes};
use metadata::bucket::{IndexRef, ObjectId};
use partition::EpochEntry;
use records::{Batches, crc32c};
use types::{LeaderEpoch, Offset, Wall};

use super::{Cursor, Extent, Footer, begin, last_part, put_epochs};

const MAGIC: &[u8; 4] = b"OTCL";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    pub extent: Extent,
    /// Where each leader epoch first occurs in the chunk.
    pub epochs: Vec<EpochEntry>,
    /// That of the batch before the chunk, if the writer knew it. An offset and an epoch name one history of a
    /// log, so this tells the chunk before from others with the same offsets.
    pub previous_epoch: Option<LeaderEpoch>,
}

impl Label {
    /// With its size.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut extent = self.extent;
        // The key has the id, and a rewritten chunk gets it later.
        extent.index.id = ObjectId::default();
        let mut out = begin(MAGIC);
        extent.put(&mut out);
        put_epochs(&mut out, &self.epochs);
        out.put_i32(self.previous_epoch.unwrap_or(LeaderEpoch::NONE).0);
        out.put_u32(crc32c(&out));
        out.put_u32(out.len() as u32);
        out
    }

    /// `tail` is the end of the chunk `id`. `None` if it has no whole label.
    #[must_use]
    pub fn decode(id: ObjectId, tail: &Bytes) -> Option<Label> {
        let mut cursor = Cursor::begin_checked(&last_part(tail)?.1, MAGIC)?;
        let mut label = Label {
            extent: Extent::get(&mut cursor)?,
            epochs: cursor.epochs()?,
            previous_epoch: Some(LeaderEpoch(cursor.i32()?)).filter(|it| *it != LeaderEpoch::NONE),
        };
        label.extent.index.id = id;
        cursor.finish(label)
    }

    /// Makes one from all bytes of a chunk without a label. `None` if they are damaged.
    #[must_use]
    pub fn derive(id: ObjectId, chunk: &Bytes, now: Wall) -> Option<Label> {
        let (batches, footer_bytes) = last_part(chunk)?;
        let footer = Footer::decode(footer_bytes.clone())?;
        let is_sound = |it: &super::BlockEntry| {
            let block = batches
                .get(it.position as usize..)?
                .get(..it.bytes as usize)?;
            (crc32c(block) == it.crc).then_some(())
        };
        footer.blocks.iter().try_for_each(is_sound)?;
        let (mut epochs, mut first) = (Vec::<EpochEntry>::new(), None);
        for batch in Batches::new(batches.clone()) {
            let header = *batch.ok()?.header();
            first.get_or_insert(header);
            if epochs
                .last()
                .is_none_or(|it| it.epoch != header.leader_epoch)
            {
                epochs.push(EpochEntry {
                    epoch: header.leader_epoch,
                    start: header.base_offset,
                });
            }
        }
        let (first, end) = (first?, footer.blocks.last()?.end);
        let max_timestamp = footer.blocks.iter().map(|it| it.max_timestamp).max()?;
        let extent = Extent {
            index: IndexRef {
                id,
                bytes: footer_bytes.len() as u32,
                crc: crc32c(&footer_bytes),
            },
            from: first.base_offset,
            end,
            bytes: batches.len() as u64,
            first_timestamp: first.max_timestamp,
            max_timestamp,
            newest: super::chunk::newest(max_timestamp, now),
        };
        extent.from.is_before(end).then_some(Label {
            extent,
            epochs,
            previous_epoch: None,
        })
    }

    /// The leader epoch of the last batch that begins at or before `offset`.
    #[must_use]
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let entry = self.epochs.iter().rfind(|it| it.start <= offset);
        entry.map(|it| it.epoch)
    }
}
