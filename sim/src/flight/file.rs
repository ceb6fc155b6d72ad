//! Reads the file of a flight recorder. `broker::flight` describes it.

use broker::flight::{LEFT_OUT, MAGIC, STATE, STEP, checksum};
use bytes::Bytes;
use partition::pack::{FORMAT, Pack};
use partition::{Effect, Fence, Input, Replica};
use types::{Mono, PartitionIndex};

/// Why a file with the right checksum cannot be read.
pub(super) const MALFORMED: &str =
    "it has an entry that this program does not know; use the version of Ottla that has written it";

/// No node has so many shards. Each takes two bytes in a file, and hundreds in the replay.
const SHARDS_MAX: usize = 65_536;

pub(super) struct File<'a> {
    pub description: String,
    pub written_at: Mono,
    pub shards: Vec<Shard<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Shard<'a> {
    pub has_panicked: bool,
    entries: &'a [u8],
}

pub(super) enum Entry {
    /// The name of a partition, and its replica.
    State(String, Box<Replica>),
    LeftOut(String),
    Step {
        fence: Fence,
        at: Mono,
        input: Input,
        /// `None` if the step has panicked.
        effects: Option<Vec<Effect>>,
    },
}

/// Whether a file claims to be a flight recording.
#[must_use]
pub fn is_recording(file: &[u8]) -> bool {
    file.starts_with(MAGIC.as_bytes())
}

impl File<'_> {
    pub fn read(file: &Bytes) -> Result<File<'_>, String> {
        let damaged = "it is damaged or not complete; copy it from the node again";
        let (body, sum) = file.split_last_chunk::<8>().ok_or(damaged)?;
        let mut lines = body.splitn(3, |byte| *byte == b'\n');
        let mut line = || String::from_utf8_lossy(lines.next().unwrap_or_default()).into_owned();
        let (format, description) = (line(), line());
        if checksum(&[file.slice_ref(body)]) != *sum {
            return Err(damaged.to_owned());
        }
        if format != format!("{MAGIC}{FORMAT}") {
            let format = format.trim_start_matches(MAGIC);
            return Err(format!(
                "it has format {format}, and this program reads format {FORMAT}; use the version that has written it \
                 ({description})"
            ));
        }
        let rest = &mut lines.next().unwrap_or_default();
        let (written_at, count) = <(Mono, usize)>::unpack(rest).ok_or(MALFORMED)?;
        if count > SHARDS_MAX {
            return Err(format!(
                "it claims {count} shards, so no node has written it"
            ));
        }
        let shards = (0..count).map(|_| {
            let (has_panicked, length) = <(bool, usize)>::unpack(rest)?;
            Some(Shard {
                has_panicked,
                entries: rest.split_off(..length)?,
            })
        });
        Ok(File {
            description,
            written_at,
            shards: shards.collect::<Option<_>>().ok_or(MALFORMED)?,
        })
    }
}

impl Shard<'_> {
    pub fn next_entry(&mut self) -> Result<Option<Entry>, &'static str> {
        let tag = self.entries.split_off_first();
        tag.map(|tag| entry(*tag, &mut self.entries).ok_or(MALFORMED))
            .transpose()
    }
}

fn entry(tag: u8, from: &mut &[u8]) -> Option<Entry> {
    Some(match tag {
        STATE => {
            let (topic, replica) = <(String, Replica)>::unpack(from)?;
            let name = format!("{topic}-{}", replica.partition().partition);
            Entry::State(name, Box::new(replica))
        }
        LEFT_OUT => {
            let (topic, partition) = <(String, PartitionIndex)>::unpack(from)?;
            Entry::LeftOut(format!("{topic}-{partition}"))
        }
        STEP => Entry::Step {
            fence: Pack::unpack(from)?,
            at: Pack::unpack(from)?,
            input: Pack::unpack(from)?,
            effects: match from.is_empty() {
                true => None,
                false => Some(Pack::unpack(from)?),
            },
        },
        _ => return None,
    })
}
