//! Each decoder returns what was encoded, refuses each shorter or longer input, and survives any change.

use std::fmt::Debug;

use bytes::Bytes;
use metadata::Image;
use metadata::bucket::ObjectId;
use ottla_tier::format::offsets::{self, GroupOffset, Positions};
use ottla_tier::format::{Block, Extent, Footer, Manifest, Page, snapshot};
use ottla_tier::key::{
    CopyKey, HeartbeatKey, Key, Kind, ObjectKey, OffsetsKey, SnapshotKey, Subject,
};
use ottla_tier::rewrite::{Draft, Limits};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use storage::format::index::TxnEntry;
use types::{BrokerId, NextOffset, Offset, PartitionIndex, TopicPartition, Uuid, Wall};

use crate::{batch, chunk};

type Changes = Vec<(Index, u8)>;

fn changes() -> impl Strategy<Value = Changes> {
    vec(any::<(Index, u8)>(), 1..4)
}

fn changed(bytes: &[u8], changes: &Changes) -> Bytes {
    let mut bytes = bytes.to_vec();
    for (at, byte) in changes {
        *at.get_mut(&mut bytes) = *byte;
    }
    bytes.into()
}

fn check<T: PartialEq + Debug>(
    value: &T,
    bytes: &Bytes,
    decode: fn(Bytes) -> Option<T>,
    changes: &Changes,
) {
    assert_eq!(decode(bytes.clone()).as_ref(), Some(value));
    for len in 0..bytes.len() {
        assert_eq!(decode(bytes.slice(..len)), None, "cut to {len} bytes");
    }
    assert_eq!(decode([bytes, &[0][..]].concat().into()), None);
    decode(changed(bytes, changes));
}

fn extents(counts: &[usize]) -> Vec<Extent> {
    let mut from = 0;
    let next = |count: &usize| {
        let extent = chunk(from, &vec![1; *count], 100).extent;
        from = extent.end.0;
        extent
    };
    counts.iter().map(next).collect()
}

fn partition() -> impl Strategy<Value = TopicPartition> {
    (any::<[u8; 16]>(), 0..i32::MAX).prop_map(|(id, index)| TopicPartition {
        topic_id: Uuid(id),
        partition: PartitionIndex(index),
    })
}

fn footer_of(bytes: &Bytes, extent: &Extent) -> (Bytes, Footer) {
    let start = extent.bytes as usize;
    let bytes = bytes.slice(start..start + extent.index.bytes as usize);
    (bytes.clone(), Footer::decode(bytes).unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn footers(sizes in vec(0..300_usize, 1..8), aborted in vec(any::<[i64; 3]>(), 0..4), changes in changes()) {
        let chunk = chunk(5, &sizes, 400);
        let (_, mut footer) = footer_of(&chunk.bytes, &chunk.extent);
        footer.aborted.extend((0..).zip(aborted).map(|(last_offset, it)| TxnEntry {
            producer_id: it[0],
            first_offset: it[1],
            last_offset,
            last_stable_offset: it[2],
        }));
        check(&footer, &footer.encode().into(), Footer::decode, &changes);
    }

    #[test]
    fn pages_and_manifests(counts in vec(1..4_usize, 2..6), changes in changes()) {
        let mut chunks = extents(&counts);
        let (last, page) = (chunks.pop().unwrap(), Page { chunks });
        let (bytes, extent) = page.finish(ObjectId::default()).unwrap();
        check(&page, &bytes, Page::decode, &changes);
        let mut manifest = Manifest { pages: vec![extent], ..Manifest::default() };
        manifest.push(last, &chunk(last.from.0, &[1], 100).epochs);
        check(&manifest, &manifest.encode(), Manifest::decode, &changes);
        manifest.chunks[0].from.0 -= 1;
        prop_assert_eq!(Manifest::decode(manifest.encode()), None, "chunks overlap");
    }

    #[test]
    fn offsets_of_groups(all in vec((".{0,9}", partition(), any::<i64>()), 0..4), changes in changes()) {
        let all = Vec::from_iter(all.into_iter().map(|(group, partition, offset)| GroupOffset {
            group: group.as_str().into(),
            partition,
            offset: Offset(offset),
        }));
        let (committed, shared) = all.split_at(all.len().div_ceil(2));
        let all = Positions {
            committed: committed.to_vec(),
            shared: shared.to_vec(),
            ends: all.iter().skip(2).map(|it| (it.partition, it.offset.end_before())).collect(),
        };
        let bytes = offsets::encode(&all);
        check(&all, &bytes, offsets::decode, &changes);
        let other = changed(&bytes, &changes);
        prop_assert_eq!(offsets::decode(other.clone()).is_some(), other == bytes);
    }

    #[test]
    fn blocks_give_the_batches_that_fit(
        sizes in vec(0..300_usize, 1..8),
        (first, bytes_max, min_one) in (any::<Index>(), 0..1_500_usize, any::<bool>()),
        changes in changes(),
    ) {
        let batches = Vec::from_iter((0..).zip(&sizes).map(|(offset, size)| batch(offset, *size)));
        let bytes = Bytes::from(batches.concat());
        let first = first.index(sizes.len());
        let offsets = Offset(first as i64)..Offset(i64::MAX);
        let fits = |end: &usize| batches[first..*end].concat().len() <= bytes_max;
        let end = (first..=sizes.len()).rfind(fits).unwrap().max(first + usize::from(min_one));
        let expected = (batches[first..end].concat().into(), NextOffset(end as i64), end < sizes.len());
        let block = Block::decode(bytes.clone()).unwrap();
        prop_assert_eq!(block.select(offsets.clone(), bytes_max, min_one), expected);
        prop_assert_eq!(Block::decode(bytes.slice(..bytes.len() - 1)), None);
        Block::decode(changed(&bytes, &changes)).map(|it| it.select(offsets, bytes_max, min_one));
    }

    #[test]
    fn a_merge_keeps_each_batch(sizes in vec(vec(0..300_usize, 1..4), 1..5)) {
        let mut draft = Draft::new(ottla_tier::format::ChunkBuilder::new(Offset(0), 0, 400));
        let mut from = 0;
        for sizes in &sizes {
            let old = chunk(from, sizes, 400);
            draft.begin(old.extent, &footer_of(&old.bytes, &old.extent).1);
            let batches = Block::decode(old.bytes.slice(..old.extent.bytes as usize));
            draft.add(&batches.unwrap(), None).unwrap();
            from = old.extent.end.0;
        }
        let new = draft.finish().unwrap();
        prop_assert_eq!(new.chunk.bytes, chunk(0, &sizes.concat(), 400).bytes);
        prop_assert_eq!(new.is_unchanged, sizes.len() == 1);
    }

    #[test]
    fn only_the_exact_form_of_a_key_is_ours(
        (space, partition) in (any::<[u8; 16]>().prop_map(Uuid), partition()),
        (number, nonce) in (0..i64::MAX, any::<u64>()),
        changes in changes(),
    ) {
        let (id, end) = (ObjectId { space, stamp: number, nonce }, NextOffset(number));
        let object = |kind| Key::Object(ObjectKey { partition, id, kind });
        let written = |key: Key| match key {
            Key::Object(it) => it.to_string(),
            Key::Snapshot(it) => it.to_string(),
            Key::Offsets(it) => it.to_string(),
            Key::Heartbeat(it) => it.to_string(),
            Key::Copy(it) => it.to_string(),
            Key::Shared(id) => ObjectKey::shared(id).to_string(),
        };
        for key in [
            object(Kind::Chunk),
            object(Kind::Manifest),
            object(Kind::Page),
            Key::Shared(id),
            Key::Snapshot(SnapshotKey { space, end: NextOffset(number), written_at: Wall(number), nonce }),
            Key::Offsets(OffsetsKey { space, valid_from: Wall(number), node: BrokerId(1), nonce }),
            Key::Heartbeat(HeartbeatKey { space, via: partition.topic_id, end, interval_ms: number, nonce, is_marker: nonce % 2 == 0 }),
            Key::Copy(CopyKey { space, subject: Subject::Defaults(BrokerId(1)), end, number, nonce }),
            Key::Copy(CopyKey { space, subject: Subject::Schemas(partition.topic_id), end, number, nonce }),
        ] {
            let text = written(key);
            prop_assert_eq!(Key::parse(&text), Some(key));
            for foreign in [format!("{text}.bak"), format!("old/{text}"), text.to_uppercase()] {
                prop_assert_eq!(Key::parse(&foreign), None);
            }
            let other = String::from_utf8_lossy(&changed(text.as_bytes(), &changes)).into_owned();
            prop_assert!(Key::parse(&other).is_none_or(|it| written(it) == other));
        }
    }
}

#[test]
fn a_snapshot_with_any_wrong_bit_or_length_is_refused() {
    let bytes = snapshot::encode(&Image::new(Uuid([3; 16])));
    assert_eq!(
        snapshot::decode(bytes.clone()).unwrap().cluster_id(),
        Uuid([3; 16]).into()
    );
    for at in 0..bytes.len() {
        let mut other = bytes.to_vec();
        other[at] ^= 1 << (at % 8);
        assert!(snapshot::decode(other.into()).is_none());
        assert!(snapshot::decode(bytes.slice(..at)).is_none());
    }
}

#[test]
fn a_merge_waits_until_it_doubles_the_largest_chunk() {
    let limits = Limits {
        bytes: 1 << 20,
        span_ms: i64::MAX,
    };
    let merged = |counts: &[usize], limits: Limits| {
        let chunks = extents(counts);
        let run = limits.small_chunks(&chunks, Offset(0));
        run.map(|it| (it[0].from.0, it.len()))
    };
    let after_large = |count| [vec![20], vec![1; count]].concat();
    assert_eq!(merged(&after_large(15), limits), None);
    assert_eq!(merged(&after_large(16), limits), Some((20, 16)));
    assert_eq!(merged(&after_large(20), limits), Some((0, 21)));
    let short_retention = Limits {
        span_ms: 10,
        ..limits
    };
    assert_eq!(merged(&after_large(20), short_retention), None);
}

#[test]
fn a_merge_stops_where_the_marker_of_an_aborted_transaction_is_lost() {
    let aborted = |first_offset| TxnEntry {
        producer_id: 7,
        first_offset,
        last_offset: 5,
        last_stable_offset: 6,
    };
    let footer = |aborted| Footer {
        aborted,
        ..Footer::default()
    };
    let mut batch = records::BatchBuilder::new(records::Codec::None)
        .producer(
            types::ProducerId(7),
            types::ProducerEpoch(0),
            types::Sequence(0),
        )
        .transactional(true);
    batch.append(types::TimestampMs(0), None, None, &[]);
    let mut draft = Draft::new(ottla_tier::format::ChunkBuilder::new(Offset(0), 0, 400));
    let chunks = extents(&[1, 9]);
    draft.begin(chunks[0], &footer(vec![aborted(0)]));
    draft
        .add(&Block::decode(batch.build()).unwrap(), None)
        .unwrap();
    assert!(draft.is_continued_by(&chunks[1], &footer(vec![aborted(0)])));
    assert!(!draft.is_continued_by(&chunks[1], &footer(vec![])));
    assert!(!draft.is_continued_by(&chunks[1], &footer(vec![aborted(3)])));
}
