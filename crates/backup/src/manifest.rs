//! What a backup contains, and how it is stored.
//!
//! ```text
//! backups/20260131T120000.000Z-1a2b3c4d.json   a manifest; its name ends with the start of its SHA-256
//! records/<64 hexadecimal digits>.log          a chunk: record batches, as the broker has sent them
//! ```
//!
//! A manifest is written after its chunks, so an interrupted backup does not exist. No file is ever changed.
//! With [a key](super::key), both kinds of file are encrypted.
//!
//! Format 2 adds share groups, schemas, and random names for chunks. In format 1, the name of a chunk is its SHA-256.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use admin::exit::{Exit, Failure};
use admin::output::{command, tell};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use bytes::Bytes;
use protocol::Str;
use records::{Batch, Batches, Codec, Record, RecordIter};
use security::Principal;
use security::acl::Acl;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::key::{self, OVERHEAD_BYTES};
use super::loss::Loss;
use super::schemas::Named;
use super::store::{Files, Store};

pub(super) const FORMAT: u32 = 2;
pub(super) const CHUNKS: &str = "records";
const MANIFESTS: &str = "backups";
/// The largest batch after decompression.
pub(super) const BATCH_BYTES_MAX: usize = 512 << 20;

pub type Configs = BTreeMap<String, String>;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    pub cluster_id: String,
    pub created_ms: i64,
    pub topics: BTreeMap<String, Topic>,
    pub groups: BTreeMap<String, Group>,
    /// Without the topic of the registry: the keys and values in it that the topics need.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schemas: Option<Vec<(String, String)>>,
    /// The runtime settings of all brokers.
    pub defaults: Configs,
    pub quotas: Vec<Quota>,
    pub acls: Vec<Rule>,
    /// Only names: no broker gives passwords away.
    pub users: Vec<String>,
    #[serde(default)]
    pub losses: BTreeSet<Loss>,
    /// Only in old manifests. Reading one moves these partitions to `losses`.
    #[serde(default, skip_serializing)]
    pub held_back: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Topic {
    pub id: String,
    pub replicas: i16,
    pub configs: Configs,
    pub partitions: Vec<Partition>,
}

/// The chunks have the committed records from `start` to before `end`, in order: all but the `unreadable` ones.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Partition {
    pub start: i64,
    pub end: i64,
    /// The leader epoch of the batch before `end`, or -1.
    pub last_epoch: i32,
    /// The checksum of that batch. With both, the next backup notices if the log was truncated and written again.
    pub last_crc: u32,
    pub chunks: Vec<Chunk>,
    /// The offsets of batches that cannot be decoded. `None` in old manifests: their chunks can have such batches, and
    /// count their records.
    pub unreadable: Option<Vec<Range<i64>>>,
    /// Where the copy should have ended, if the batch at `end` is damaged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missed_end: Option<i64>,
    /// When the running `create` began to read it.
    #[serde(skip)]
    pub begun_ms: i64,
    /// Whether compaction may have removed a tombstone before it was read, for a record that the chunks have.
    #[serde(skip)]
    pub may_lack_tombstones: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Chunk {
    /// Of its batches, before their encryption.
    pub sha256: String,
    /// The name of its file, without the extension. `None` in format 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    pub start: i64,
    pub end: i64,
    pub records: u64,
    pub bytes: u64,
    /// The lowest of the timestamps of its batches.
    pub oldest_ms: i64,
    /// `None` if only its records can tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schemas: Option<Named>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Group {
    /// The offsets of a share group are those of its first unfinished records.
    #[serde(default)]
    pub is_share: bool,
    pub configs: Configs,
    pub offsets: Vec<Committed>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Committed {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Quota {
    /// Names by type. A name of `null` is the default.
    pub entity: BTreeMap<String, Option<String>>,
    pub key: String,
    pub value: f64,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rule {
    resource: String,
    pattern: String,
    name: String,
    principal: String,
    host: String,
    operation: String,
    permission: String,
}

#[derive(Debug)]
pub(super) struct Damaged;

impl std::fmt::Display for Damaged {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("its manifest is damaged: the checksum is wrong")
    }
}

impl Manifest {
    /// The ids of the backups in a store, oldest first.
    pub(super) async fn ids(store: &Store) -> Result<Vec<String>> {
        let names = store.list(MANIFESTS).await?;
        let ids = names.keys().filter_map(|name| name.strip_suffix(".json"));
        Ok(ids
            .filter(|id| time_of(id).is_some())
            .map(str::to_owned)
            .collect())
    }

    /// This id if there is such a backup, or that of the newest one.
    pub(super) async fn choose(store: &Store, id: Option<&str>) -> Result<String> {
        let mut ids = Manifest::ids(store).await?.into_iter();
        let Some(found) = ids.rfind(|it| id.is_none_or(|id| id == it)) else {
            let what = format!("{store} has no backup {}", id.unwrap_or_default());
            let next = format!(
                "{} shows the backups",
                command!("ottla backup list {}", store)
            );
            bail!(Failure::new(Exit::NotFound, what.trim_end()).next(next));
        };
        Ok(found)
    }

    pub(super) async fn load(store: &Store, id: &str) -> Result<Manifest> {
        let bytes = store.get(MANIFESTS, format!("{id}.json")).await?;
        Manifest::parse(store, id, bytes).with_context(|| format!("cannot use the backup {id}"))
    }

    fn parse(store: &Store, id: &str, bytes: Bytes) -> Result<Manifest> {
        #[derive(Deserialize)]
        struct Version {
            format: u32,
        }
        let is_intact = id.ends_with(&format!("-{}", &sha256(&bytes)[..8]));
        ensure!(is_intact, Damaged);
        let bytes = &decrypted(store, id, bytes)?;
        let Version { format } = serde_json::from_slice(bytes)?;
        ensure!(
            (1..=FORMAT).contains(&format),
            "it has format {format}, which needs a newer version of ottla"
        );
        let mut manifest: Manifest = serde_json::from_slice(bytes)?;
        let held_back = manifest.held_back.drain(..);
        manifest
            .losses
            .extend(held_back.map(|it| Loss::held_back(&it)));
        // These become names of files.
        let is_hash = |it: &Chunk| is_hex(it.file.as_ref().unwrap_or(&it.sha256), 64);
        ensure!(manifest.chunks().all(is_hash), "a chunk has a wrong name");
        Ok(manifest)
    }

    /// Returns the id of the backup. It sorts after `newest`, whatever the clocks say.
    pub(super) async fn save(&self, store: &Store, newest: Option<&String>) -> Result<String> {
        let mut time_ms = self.created_ms;
        if let Some(newest_ms) = newest
            .and_then(|id| time_of(id))
            .filter(|it| *it >= time_ms)
        {
            tell!(
                "the id of the backup before this one has a later time, so this id has, too: check the clocks"
            );
            time_ms = newest_ms + 1;
        }
        let time = jiff::Timestamp::from_millisecond(time_ms)?;
        let time = time.strftime("%Y%m%dT%H%M%S%.3fZ").to_string();
        let bytes = store.encrypted(&time, serde_json::to_vec(self)?.into())?;
        let id = format!("{time}-{}", &sha256(&bytes)[..8]);
        store.put(MANIFESTS, format!("{id}.json"), bytes).await?;
        Ok(id)
    }

    /// Returns false if the bucket protects it.
    pub(super) async fn delete(store: &Store, id: &str) -> Result<bool> {
        store.delete(MANIFESTS, format!("{id}.json")).await
    }

    /// Whether it has this topic, and not only one with its name.
    pub fn has(&self, name: &str, id: &str) -> bool {
        self.topics.get(name).is_some_and(|it| it.id == id)
    }

    /// The topic of the schema registry, if the backup has it in the form that a registry can use.
    pub fn registry(&self) -> Option<&Topic> {
        let topic = self.topics.get(registry::service::TOPIC);
        topic.filter(|it| it.is_compacted() && it.partitions.len() == 1)
    }

    pub fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.topics.values().flat_map(Topic::chunks)
    }
}

/// A manifest without encryption is refused if there is a key: anybody who can write to the store could have made it.
fn decrypted(store: &Store, id: &str, bytes: Bytes) -> Result<Bytes> {
    let time = id.split_once('-').map_or(id, |it| it.0);
    let (what, next) = match (&store.key, key::is_encrypted(&bytes)) {
        (None, false) => return Ok(bytes),
        (None, true) => ("it is encrypted", "add `--key-file FILE`"),
        (Some(_), false) => (
            "it is not encrypted",
            "leave out `--key-file`; encrypted backups need a location of their own",
        ),
        (Some(key), true) => match key.decrypt(time, &bytes) {
            Some(content) => return Ok(content),
            None => (
                "it was encrypted with another key, or somebody has changed it",
                "name the key file that it was made with; a new key needs a new location",
            ),
        },
    };
    bail!(Failure::new(Exit::NotAuthorised, what).next(next))
}

impl Group {
    /// Whether its settings belong to a backup or a restore of topics in which it has no offsets. Nothing tells which
    /// topics a share group will read, and without this setting it would skip their records.
    pub fn matters_without_offsets(&self, has_all_topics: bool) -> bool {
        let reset = self.configs.get("share.auto.offset.reset");
        (has_all_topics && !self.configs.is_empty()) || reset.is_some_and(|it| it != "latest")
    }
}

impl Topic {
    pub fn is_compacted(&self) -> bool {
        (self.configs.get("cleanup.policy")).is_some_and(|it| it.contains("compact"))
    }

    pub fn has_retention(&self) -> bool {
        let is_set = |key| self.configs.get(key).is_none_or(|it| it != "-1");
        (self.configs.get("cleanup.policy")).is_none_or(|it| it.contains("delete"))
            && (is_set("retention.ms") || is_set("retention.bytes"))
    }

    pub fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.partitions.iter().flat_map(|it| &it.chunks)
    }
}

impl Partition {
    pub fn records(&self) -> u64 {
        self.chunks.iter().map(|it| it.records).sum()
    }

    /// Whether a restore gives each record the offset that it had.
    pub fn keeps_offsets(&self) -> bool {
        i64::try_from(self.records()) == Ok(self.end)
    }
}

impl Chunk {
    pub fn name(&self) -> String {
        format!("{}.log", self.file.as_ref().unwrap_or(&self.sha256))
    }

    /// Whether `create` has written the file with this name, perhaps only in part.
    pub fn is_name(name: &str) -> bool {
        let (stem, extension) = name.split_once('.').unwrap_or_default();
        let unfinished = extension.strip_suffix(".tmp");
        let is_number = |it: &str| it.parse::<u64>().is_ok();
        is_hex(stem, 64)
            && (extension == "log" || unfinished.is_some_and(|it| it.split('-').all(is_number)))
    }

    /// Reads the chunk and checks its checksum.
    pub(super) async fn load(&self, store: &Store) -> Result<Bytes> {
        let (name, file) = (self.name(), store.get(CHUNKS, self.name()).await?);
        let bytes = match &store.key {
            Some(key) => key.decrypt(&name, &file),
            None => Some(file),
        };
        (bytes.filter(|it| sha256(it) == self.sha256))
            .with_context(|| format!("{store}/{CHUNKS}/{name} is damaged: the checksum is wrong"))
    }

    /// Whether the store has its file in full. `files` is a listing. If that disagrees, the file itself decides.
    pub(super) async fn is_stored(&self, store: &Store, files: &Files) -> Result<bool> {
        let overhead = store.key.as_ref().map_or(0, |_| OVERHEAD_BYTES);
        let size = self.bytes.saturating_add(overhead as u64);
        match files.get(&self.name()) == Some(&size) {
            true => Ok(true),
            false => store.has_size(CHUNKS, self.name(), size).await,
        }
    }
}

/// `None` if this is not the id of a backup.
pub(super) fn time_of(id: &str) -> Option<i64> {
    let (time, hash) = id.split_once('-')?;
    let time: jiff::Timestamp = time.parse().ok().filter(|_| is_hex(hash, 8))?;
    Some(time.as_millisecond())
}

/// Fails if the file of one of these chunks is missing, or has another size.
pub(super) async fn check_present(
    store: &Store,
    chunks: impl Iterator<Item = &Chunk>,
) -> Result<()> {
    let files = store.list(CHUNKS).await?;
    for chunk in chunks {
        ensure!(
            chunk.is_stored(store, &files).await?,
            "{store}/{CHUNKS}/{} is missing, or has the wrong size",
            chunk.name()
        );
    }
    Ok(())
}

/// The records of some batches, each with the codec of its batch. Leaves out the batches that cannot be decoded.
/// Only one batch at a time is decompressed.
pub(super) fn records(batches: Bytes) -> impl Iterator<Item = (Codec, Record)> {
    decoded(batches).flat_map(|(codec, records)| records.flatten().map(move |it| (codec, it)))
}

pub(super) fn decoded(batches: Bytes) -> impl Iterator<Item = (Codec, RecordIter)> {
    Batches::new(batches).filter_map(|batch| decode(&batch.ok()?))
}

/// `None` unless all records can be read, and their offsets rise within those of the batch. A checksum does not show
/// that: a broker can store a compressed batch without looking inside.
pub(super) fn decode(batch: &Batch) -> Option<(Codec, RecordIter)> {
    let records = batch.records(BATCH_BYTES_MAX).ok()?;
    let mut before = -1;
    for view in records.views() {
        let delta = view.ok()?.offset_delta;
        if delta <= before || delta > batch.header().last_offset_delta {
            return None;
        }
        before = delta;
    }
    Some((batch.header().attributes.codec().ok()?, records))
}

impl Rule {
    pub fn of(acl: &Acl) -> Rule {
        Rule {
            resource: acl.resource.to_string(),
            pattern: acl.pattern.to_string(),
            name: acl.name.to_string(),
            principal: acl.principal.as_str().to_owned(),
            host: acl.host.to_string(),
            operation: acl.operation.to_string(),
            permission: acl.permission.to_string(),
        }
    }

    pub fn acl(&self) -> Result<Acl> {
        let parse = || {
            Ok(Acl {
                resource: self.resource.parse()?,
                pattern: self.pattern.parse()?,
                name: Str::from(&self.name),
                principal: Principal::parse(&self.principal)?,
                host: Str::from(&self.host),
                operation: self.operation.parse()?,
                permission: self.permission.parse()?,
            })
        };
        parse().map_err(|why: String| anyhow!("the backup has an invalid ACL: {why}"))
    }
}

impl std::fmt::Display for Rule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Rule {
            resource,
            pattern,
            name,
            principal,
            host,
            operation,
            permission,
        } = self;
        write!(
            f,
            "{permission} {principal} from {host} to {operation} {resource} {name} ({pattern})"
        )
    }
}

pub(super) fn sha256(bytes: &[u8]) -> String {
    base16ct::lower::encode_string(&Sha256::digest(bytes))
}

pub(super) fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|it| it.is_ascii_hexdigit())
}
