//! Reads a file of a log's directory and returns its rows. As text, they look like the output of
//! `kafka-dump-log`.

use std::fmt;
use std::path::Path;

use env::{Disk, File, IoClass, OpenOptions};
use records::pointer::Pointer;
use records::{
    Batch, BatchHeader, Codec, ControlRecord, EndTransactionMarker, TimestampType,
    TransactionResult,
};
use types::Offset;

use crate::error::StorageError;
use crate::format::forward_reader::ForwardReader;
use crate::format::index::{decode_offsets, decode_times, decode_txns};
use crate::format::names::{self, parse_segment_file};
use crate::format::{files, producer_snapshot};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DumpOptions {
    /// Print the records, too (`--deep-iteration`).
    pub records: bool,
    /// Print their keys and values (`--print-data-log`).
    pub payloads: bool,
    /// The largest decompressed size of a batch.
    pub decompressed_max: usize,
}

impl Default for DumpOptions {
    fn default() -> DumpOptions {
        DumpOptions {
            records: false,
            payloads: false,
            decompressed_max: 256 << 20,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchRow {
    pub header: BatchHeader,
    /// The position in the file.
    pub position: u64,
    /// Whether the checksum is correct.
    pub is_valid: bool,
    /// The end of a transaction, if the batch is one.
    pub marker: Option<EndTransactionMarker>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordRow {
    pub offset: i64,
    pub timestamp_type: TimestampType,
    pub timestamp: i64,
    /// The size of the key, or -1.
    pub key_size: i64,
    /// The size of the value, or -1.
    pub value_size: i64,
    /// The sequence number, or -1.
    pub sequence: i32,
    /// The keys of the headers, and their values if requested.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// The end of a transaction, if the record is one.
    pub marker: Option<EndTransactionMarker>,
    /// The key, if requested.
    pub key: Option<Vec<u8>>,
    /// The value, if requested.
    pub value: Option<Vec<u8>>,
    /// Whether keys and values were requested.
    pub payloads: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Row {
    Batch(BatchRow),
    /// A record of the previous batch.
    Record(RecordRow),
    /// Bytes of a segment that are not a batch.
    Garbage {
        position: u64,
        /// The length, up to the next valid batch or the end.
        bytes: u64,
        /// Whether all are zeros. Then they are only allocated space.
        zeros: bool,
    },
    Index {
        /// The last offset of the batch.
        offset: i64,
        /// The position of the batch.
        position: u32,
    },
    TimeIndex {
        timestamp: i64,
        /// The offset of the record with this timestamp.
        offset: i64,
    },
    Transaction(crate::format::index::TxnEntry),
    Producer(partition::ProducerRow),
    Text(String),
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Row::Batch(row) => row.fmt(f),
            Row::Record(row) => row.fmt(f),
            Row::Garbage {
                position,
                bytes,
                zeros: true,
            } => {
                write!(f, "zeros: {bytes} position: {position}")
            }
            Row::Garbage {
                position,
                bytes,
                zeros: false,
            } => {
                write!(f, "not a batch: {bytes} bytes position: {position}")
            }
            Row::Index { offset, position } => write!(f, "offset: {offset} position: {position}"),
            Row::TimeIndex { timestamp, offset } => {
                write!(f, "timestamp: {timestamp} offset: {offset}")
            }
            Row::Transaction(entry) => write!(
                f,
                "version: 0 producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
                entry.producer_id, entry.first_offset, entry.last_offset, entry.last_stable_offset
            ),
            Row::Producer(entry) => {
                write!(
                    f,
                    "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} \
                     lastTimestamp: {} ",
                    entry.producer_id.0,
                    entry.producer_epoch.0,
                    entry.coordinator_epoch,
                    optional(entry.current_txn_first_offset.map_or(-1, |first| first.0)),
                    entry.timestamp.0
                )?;
                if entry.last_sequence.0 >= 0 {
                    let first = entry.last_sequence.plus(-entry.offset_delta);
                    write!(f, "firstSequence: {} ", first.0)?;
                }
                write!(
                    f,
                    "lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                    entry.last_sequence.0, entry.last_offset, entry.offset_delta, entry.timestamp.0
                )
            }
            Row::Text(line) => f.write_str(line),
        }
    }
}

fn optional(value: i64) -> String {
    if value < 0 {
        "OptionalLong.empty".to_owned()
    } else {
        format!("OptionalLong[{value}]")
    }
}

fn time_name(timestamp_type: TimestampType) -> &'static str {
    match timestamp_type {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}

impl fmt::Display for BatchRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let header = &self.header;
        let codec = match header.attributes.codec() {
            Ok(Codec::None) => "none",
            Ok(Codec::Gzip) => "gzip",
            Ok(Codec::Snappy) => "snappy",
            Ok(Codec::Lz4) => "lz4",
            Ok(Codec::Zstd) => "zstd",
            Err(_) if header.attributes.is_pointer() => "pointer",
            Err(_) => "unknown",
        };
        write!(
            f,
            "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} \
             producerId: {} producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} \
             isControl: {} deleteHorizonMs: {} position: {} {}: {} size: {} magic: {} \
             compresscodec: {codec} crc: {} isvalid: {}",
            header.base_offset,
            header.last_offset(),
            header.records_count,
            header.base_sequence.0,
            header.last_sequence().0,
            header.producer_id.0,
            header.producer_epoch.0,
            header.leader_epoch.0,
            header.attributes.is_transactional(),
            header.attributes.is_control(),
            optional(header.delete_horizon().map_or(-1, |horizon| horizon.0)),
            self.position,
            time_name(header.attributes.timestamp_type()),
            header.max_timestamp.0,
            header.total_size(),
            header.magic,
            header.crc,
            self.is_valid
        )
    }
}

impl fmt::Display for RecordRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "| offset: {} {}: {} keySize: {} valueSize: {}",
            self.offset,
            time_name(self.timestamp_type),
            self.timestamp,
            self.key_size,
            self.value_size
        )?;
        write!(
            f,
            " sequence: {} headerKeys: [{}]",
            self.sequence,
            Vec::from_iter(self.headers.iter().map(|(key, _)| key.as_str())).join(",")
        )?;
        if let Some(marker) = self.marker {
            let result = match marker.result {
                TransactionResult::Abort => "ABORT",
                TransactionResult::Commit => "COMMIT",
            };
            let epoch = marker.coordinator_epoch;
            write!(f, " endTxnMarker: {result} coordinatorEpoch: {epoch}")?;
        } else if self.payloads {
            if let Some(key) = &self.key {
                write!(f, " key: {}", String::from_utf8_lossy(key))?;
            }
            if let Some(value) = &self.value {
                write!(f, " payload: {}", String::from_utf8_lossy(value))?;
            }
        }
        Ok(())
    }
}

/// Calls `sink` for each row of a file. The name says which kind of file it is.
///
/// # Errors
/// The disk fails, or [`StorageError::Damaged`] if the content does not match the kind.
pub async fn dump<D: Disk>(
    disk: &D,
    path: &Path,
    options: DumpOptions,
    mut sink: impl FnMut(Row),
) -> Result<(), StorageError> {
    let name = path
        .file_name()
        .and_then(|name| name.to_str())
        .unwrap_or_default();
    let parsed = parse_segment_file(name);
    if let Some((_, names::LOG)) = parsed {
        return dump_segment(disk, path, options, sink).await;
    }
    let bytes = files::read_whole(disk, path)
        .await
        .map_err(StorageError::io(path))?;
    let bytes = bytes
        .ok_or(std::io::ErrorKind::NotFound.into())
        .map_err(StorageError::io(path))?;
    let damaged = || StorageError::damaged(path, "not whole entries of its kind");
    match parsed {
        Some((base, names::INDEX)) => {
            for entry in decode_offsets(&bytes).ok_or_else(damaged)? {
                let offset = base + i64::from(entry.relative_offset);
                sink(Row::Index {
                    offset,
                    position: entry.position,
                });
            }
        }
        Some((base, names::TIME_INDEX)) => {
            for entry in decode_times(&bytes).ok_or_else(damaged)? {
                let offset = base + i64::from(entry.relative_offset);
                sink(Row::TimeIndex {
                    timestamp: entry.timestamp,
                    offset,
                });
            }
        }
        Some((_, names::TXN_INDEX)) => {
            for entry in decode_txns(&bytes).ok_or_else(damaged)? {
                sink(Row::Transaction(entry));
            }
        }
        Some((_, names::SNAPSHOT)) => {
            for entry in producer_snapshot::decode(&bytes).ok_or_else(damaged)? {
                sink(match partition::CompletedTransaction::from_row(&entry) {
                    None => Row::Producer(entry),
                    Some(it) => Row::Text(format!(
                        "the transaction of producer {} from offset {} has a marker at {} that was not committed yet",
                        it.producer_id.0, it.first_offset.0, it.last_offset.0
                    )),
                });
            }
        }
        _ => {
            let text = std::str::from_utf8(&bytes);
            let text =
                text.map_err(|_| StorageError::damaged(path, "a kind of file that is not dumped"))?;
            for line in text.lines() {
                sink(Row::Text(line.to_owned()));
            }
        }
    }
    Ok(())
}

async fn dump_segment<D: Disk>(
    disk: &D,
    path: &Path,
    options: DumpOptions,
    mut sink: impl FnMut(Row),
) -> Result<(), StorageError> {
    let io = || StorageError::io(path);
    let file = disk.open(path, OpenOptions::READ).await.map_err(io())?;
    let len = file.len().await.map_err(io())?;
    let mut source = ForwardReader::<D>::new(Some(file), len, IoClass::Read);
    let mut at = 0u64;
    let mut expected = Offset(-1);
    while at < len {
        let header = source.header(at).await.map_err(io())?;
        let header = header.filter(|header| at + header.total_size() as u64 <= len);
        let Some(header) = header else {
            let next = source.find_batch(at + 1, expected).await;
            let end = next.map_or(len, |(position, _)| position);
            let zeros = source.is_zero(at, end).await.map_err(io())?;
            sink(Row::Garbage {
                position: at,
                bytes: end - at,
                zeros,
            });
            at = end;
            continue;
        };
        let valid = source.valid_batch(at, &header).await.map_err(io())?;
        let is_valid = valid.is_some();
        let batch = valid.and_then(|bytes| Batch::parse(&bytes).ok());
        sink(Row::Batch(BatchRow {
            header,
            position: at,
            is_valid,
            marker: batch.as_ref().and_then(marker_of),
        }));
        if let Some(batch) = batch.filter(|_| options.records) {
            dump_records(&batch, options, &mut sink);
        }
        at += header.total_size() as u64;
        expected = header.last_offset();
    }
    Ok(())
}

fn marker_of(batch: &Batch) -> Option<EndTransactionMarker> {
    if !batch.header().attributes.is_control() {
        return None;
    }
    match ControlRecord::of_batch(batch) {
        Ok(ControlRecord::EndTransaction(marker)) => Some(marker),
        _ => None,
    }
}

fn dump_records(batch: &Batch, options: DumpOptions, sink: &mut impl FnMut(Row)) {
    let header = *batch.header();
    if let Some(Pointer { header, location }) = Pointer::decode(batch.bytes()) {
        let position = u64::from(location.block_position) + u64::from(location.position);
        return sink(Row::Text(format!(
            "| the bucket has the records: object: {:020}-{:016x} position: {position} size: {} crc: {}",
            location.stamp,
            location.nonce,
            header.total_size(),
            header.crc
        )));
    }
    let records = match batch.records(options.decompressed_max) {
        Ok(records) => records,
        Err(error) => {
            sink(Row::Text(format!(
                "| the records cannot be unpacked: {error}"
            )));
            return;
        }
    };
    for view in records.views() {
        let Ok(view) = view else {
            sink(Row::Text("| a record that cannot be read".to_owned()));
            return;
        };
        let size = |bytes: Option<&[u8]>| bytes.map_or(-1, |bytes| bytes.len() as i64);
        let sequence = if header.base_sequence.0 < 0 {
            -1
        } else {
            header.base_sequence.plus(view.offset_delta).0
        };
        let kept = |bytes: Option<&[u8]>| bytes.filter(|_| options.payloads).map(<[u8]>::to_vec);
        let headers = view
            .headers()
            .map(|(key, value)| (String::from_utf8_lossy(key).into_owned(), kept(value)));
        sink(Row::Record(RecordRow {
            offset: header.offset_of(view.offset_delta).0,
            timestamp_type: header.attributes.timestamp_type(),
            timestamp: header.timestamp_of(view.timestamp_delta).0,
            key_size: size(view.key),
            value_size: size(view.value),
            sequence,
            headers: headers.collect(),
            marker: marker_of(batch),
            key: kept(view.key),
            value: kept(view.value),
            payloads: options.payloads,
        }));
    }
}
