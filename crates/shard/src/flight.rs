//! The flight recorder: the newest steps of each shard's replicas, in a bounded amount of memory.
//!
//! A replay needs a state to start from. So a shard fills its memory in two *halves*, and each half
//! has the whole state of a replica before that replica's first step in it. When the newer half is
//! full, the older one is dropped. An idle replica costs nothing.
//!
//! The input of a step is stored before the step, and its effects after it. So a recording that ends
//! with an input tells which step has panicked. The recorder does no I/O: the program asks for a
//! [`FlightRecorder::file`], and writes it. `sim/src/flight` reads it.
//!
//! ```text
//! file  = MAGIC FORMAT "\n" description "\n" now count shard* checksum
//! shard = has_panicked length entry*
//! entry = STATE topic replica | LEFT_OUT topic partition | STEP fence now input effects
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use partition::pack::{FORMAT, Pack};
use partition::{Effect, Fence, Input, Replica};
use types::Mono;

pub const MAGIC: &str = "ottla flight recording, format ";
pub const STATE: u8 = 0;
/// The state of this replica did not fit, so this half has none of its steps.
pub const LEFT_OUT: u8 = 1;
/// The fence tells the replica: each log that a shard opens gets another one.
pub const STEP: u8 = 2;

const SHARD_BYTES_MIN: usize = 16 * 1024;
/// The most that is copied while a shard cannot record.
const PIECE_BYTES: usize = 32 * 1024;

/// The recordings of all shards of a node.
#[derive(Clone)]
pub struct FlightRecorder(Vec<ShardRecorder>);

/// What a shard records with.
#[derive(Clone)]
pub struct ShardRecorder {
    ring: Arc<Mutex<Ring>>,
    /// See [`ShardRecorder::watch`].
    running: Arc<Mutex<()>>,
}

#[derive(Default)]
struct Ring {
    half_bytes: usize,
    older: Vec<Bytes>,
    newer: Half,
    has_warned: bool,
}

#[derive(Default)]
struct Half {
    pieces: Vec<Bytes>,
    piece_bytes: usize,
    /// What follows the pieces.
    tail: Vec<u8>,
    state_bytes: usize,
    /// The replicas that have stepped, and whether they are recorded.
    replicas: BTreeMap<Fence, bool>,
}

impl FlightRecorder {
    /// Divides `bytes` between the shards.
    #[must_use]
    pub fn new(bytes: usize, shards: usize) -> FlightRecorder {
        let shard = |_| ShardRecorder {
            ring: Arc::new(Mutex::new(Ring {
                half_bytes: (bytes / shards).max(SHARD_BYTES_MIN) / 2,
                ..Ring::default()
            })),
            running: Arc::default(),
        };
        FlightRecorder((0..shards).map(shard).collect())
    }

    #[must_use]
    pub fn shard(&self, index: usize) -> ShardRecorder {
        self.0[index].clone()
    }

    /// The recording up to now, in pieces. `description` is one line.
    #[must_use]
    pub fn file(&self, description: &str, now: Mono) -> Vec<Bytes> {
        let mut head = format!("{MAGIC}{FORMAT}\n{description}\n").into_bytes();
        (now, self.0.len()).pack(&mut head);
        let mut file = vec![Bytes::from(head)];
        for shard in &self.0 {
            let ring = lock(&shard.ring);
            let mut pieces = [&ring.older[..], &ring.newer.pieces].concat();
            pieces.push(Bytes::copy_from_slice(&ring.newer.tail));
            let mut head = Vec::new();
            (
                shard.running.is_poisoned(),
                pieces.iter().map(Bytes::len).sum::<usize>(),
            )
                .pack(&mut head);
            file.push(head.into());
            file.append(&mut pieces);
        }
        let checksum = checksum(&file);
        file.push(Bytes::copy_from_slice(&checksum));
        file
    }
}

impl ShardRecorder {
    /// Like [`Replica::step`]. `effects` must be empty.
    pub fn step(
        &self,
        topic: &str,
        replica: &mut Replica,
        now: Mono,
        input: Input,
        effects: &mut Vec<Effect>,
    ) {
        let mut ring = lock(&self.ring);
        if !ring.prepare(topic, replica) {
            return replica.step(now, input, effects);
        }
        let tail = &mut ring.newer.tail;
        tail.push(STEP);
        (replica.fence(), now).pack(tail);
        input.pack(tail);
        replica.step(now, input, effects);
        effects.pack(tail);
    }

    /// If the shard panics while it holds this, the recording says so. Only the shard takes this lock.
    pub fn watch(&self) -> MutexGuard<'_, ()> {
        lock(&self.running)
    }
}

impl Ring {
    /// Makes room for a step of this replica. Returns whether the newer half has its state.
    fn prepare(&mut self, topic: &str, replica: &Replica) -> bool {
        if self.newer.tail.len() >= PIECE_BYTES {
            self.newer.seal();
        }
        if self.newer.bytes() >= self.half_bytes {
            self.turn();
        }
        if let Some(is_recorded) = self.newer.replicas.get(&replica.fence()) {
            return *is_recorded;
        }
        // States get at most half of the room. Otherwise the shard could spend its time on packing them.
        let needed = state_bytes(replica);
        let fits = self.newer.state_bytes + needed <= self.half_bytes / 2;
        if fits && self.newer.bytes() + needed > self.half_bytes {
            self.turn();
        }
        if !fits && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                event = "flight_recording_failed",
                topic,
                "the flight recorder has no room for the state of a replica, and leaves it out: raise ottla.flight.recorder.bytes"
            );
        }
        let half = &mut self.newer;
        let before = half.tail.len();
        half.tail.push(if fits { STATE } else { LEFT_OUT });
        topic.to_owned().pack(&mut half.tail);
        if fits {
            replica.pack(&mut half.tail);
            half.state_bytes += half.tail.len() - before;
        } else {
            replica.partition().partition.pack(&mut half.tail);
        }
        half.replicas.insert(replica.fence(), fits);
        fits
    }

    fn turn(&mut self) {
        self.newer.seal();
        self.older = std::mem::take(&mut self.newer).pieces;
    }
}

impl Half {
    fn bytes(&self) -> usize {
        self.piece_bytes + self.tail.len()
    }

    fn seal(&mut self) {
        self.piece_bytes += self.tail.len();
        self.pieces.push(Bytes::copy_from_slice(&self.tail));
        self.tail.clear();
        self.tail.shrink_to(2 * PIECE_BYTES);
    }
}

/// About the most that the state of a replica takes. It does not look at each producer.
fn state_bytes(replica: &Replica) -> usize {
    let epochs = replica.epochs().entries().len();
    512 + 160 * replica.producers().len() + 48 * replica.waiting() + 12 * epochs
}

/// A step that panics poisons the lock, and that recording is the one that matters.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// FNV-1a. Without it, a damaged file would look like a bug of a replica.
#[must_use]
pub fn checksum(pieces: &[Bytes]) -> [u8; 8] {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for piece in pieces {
        for byte in &piece[..] {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
    hash.to_be_bytes()
}
