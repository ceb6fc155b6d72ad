//! A minimal broker that syncs before it answers. It shows what that promise costs on this machine.
//!
//! `synced_floor PORT DIR PARTITIONS`; `tests/bench/pairs.py --synced-floor` runs it.
//!
//! It checks nothing, trusts its client, and cannot read records back. The requests of all
//! partitions share one write and one sync, to blocks that the file already has.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    clippy::unwrap_used,
    reason = "an example measures and prints"
)]

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};

use bytes::{Buf, BufMut, BytesMut};
use env::{AlignedBuf, OpenMode};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};

/// More than the producers have in flight.
const GROUP_BYTES: usize = 16 << 20;
/// The next group overwrites the oldest after so many bytes.
const RING_BYTES: u64 = 64 << 20;

const PRODUCE: i16 = 0;
const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;
/// The only version of each request.
const VERSIONS: [(i16, i16); 4] = [
    (PRODUCE, 7),
    (LIST_OFFSETS, 1),
    (METADATA, 4),
    (API_VERSIONS, 0),
];
const UNSUPPORTED_VERSION: i16 = 35;

struct Broker {
    port: u16,
    partitions: i32,
    next: Mutex<Group>,
    has_work: Condvar,
}

/// The records and the answers of one sync.
struct Group {
    records: AlignedBuf,
    len: usize,
    answers: Vec<(Arc<std::net::TcpStream>, Vec<u8>)>,
}

impl Group {
    fn new() -> Group {
        Group {
            records: AlignedBuf::zeroed(GROUP_BYTES),
            len: 0,
            answers: Vec::new(),
        }
    }
}

/// As in the real program, it asks for huge pages. They make direct writes faster.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<()> {
    let args: Vec<String> = std::env::args().collect();
    let [_, port, dir, partitions, ..] = &args[..] else {
        return Err(io::Error::other("usage: synced_floor PORT DIR PARTITIONS"));
    };
    let broker: &Broker = Box::leak(Box::new(Broker {
        port: port.parse().map_err(io::Error::other)?,
        partitions: partitions.parse().map_err(io::Error::other)?,
        next: Mutex::new(Group::new()),
        has_work: Condvar::new(),
    }));
    let ring = create_ring(&Path::new(dir).join("ring"))?;
    std::thread::spawn(move || broker.keep_syncing(&ring).expect("the disk works"));
    let listener = TcpListener::bind(("127.0.0.1", broker.port)).await?;
    loop {
        tokio::spawn(broker.serve(listener.accept().await?.0));
    }
}

fn create_ring(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    let options = options.write(true).create_new(true);
    let ring = options.custom_flags(libc::O_DIRECT).open(path)?;
    let mut filler = AlignedBuf::zeroed(GROUP_BYTES);
    filler.as_mut().fill(1);
    for at in (0..=RING_BYTES).step_by(GROUP_BYTES) {
        ring.write_all_at(filler.as_ref(), at)?;
    }
    ring.sync_all()?;
    Ok(ring)
}

impl Broker {
    fn keep_syncing(&self, ring: &File) -> io::Result<()> {
        let (mut group, mut at) = (Group::new(), 0);
        loop {
            let next = self.next.lock().unwrap();
            let next = self.has_work.wait_while(next, |it| it.answers.is_empty());
            std::mem::swap(&mut group, &mut next.unwrap());
            let len = std::mem::take(&mut group.len).next_multiple_of(OpenMode::ALIGNMENT);
            ring.write_all_at(&group.records.as_ref()[..len], at)?;
            ring.sync_data()?;
            at = (at + len as u64) % RING_BYTES;
            // This is faster than to wake the other thread. A few answers always fit into a socket.
            for (socket, answer) in group.answers.drain(..) {
                // The client may have gone.
                let _ = (&*socket).write_all(&answer);
            }
        }
    }

    async fn serve(&self, socket: TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let writer = Arc::new(socket.into_std()?);
        let mut reader = TcpStream::from_std(writer.try_clone()?)?;
        let mut input = BytesMut::new();
        loop {
            while input.len() < 4 || input.len() < 4 + (&input[..]).get_u32() as usize {
                input.reserve(256 << 10);
                if reader.read_buf(&mut input).await? == 0 {
                    return Ok(());
                }
            }
            let size = input.get_u32() as usize;
            self.handle(&input[..size], &writer)?;
            input.advance(size);
        }
    }

    fn handle(&self, mut request: &[u8], socket: &Arc<std::net::TcpStream>) -> io::Result<()> {
        let (key, version) = (request.get_i16(), request.get_i16());
        let mut answer = Vec::with_capacity(128);
        // The size comes later. The correlation id follows it.
        put(&mut answer, &[0, request.get_i32()]);
        let _client_id = string(&mut request);
        match key {
            API_VERSIONS => api_versions(version, &mut answer),
            METADATA => self.metadata(request, &mut answer),
            LIST_OFFSETS => offsets(request, &mut answer),
            PRODUCE => produced(request, &mut answer),
            _ => return Err(io::ErrorKind::Unsupported.into()),
        }
        let size = answer.len() as u32 - 4;
        (&mut answer[..4]).put_u32(size);
        if key != PRODUCE {
            return (&**socket).write_all(&answer);
        }
        let mut group = self.next.lock().unwrap();
        let (at, is_first) = (group.len, group.answers.is_empty());
        (&mut group.records.as_mut()[at..]).put_slice(request);
        group.len += request.len();
        group.answers.push((socket.clone(), answer));
        drop(group);
        if is_first {
            self.has_work.notify_one();
        }
        Ok(())
    }

    /// Every topic exists, and node 0 leads it.
    fn metadata(&self, mut request: &[u8], answer: &mut Vec<u8>) {
        let (throttle_ms, nodes, node, no_rack_or_cluster) = (0, 1, 0, -1);
        put(answer, &[throttle_ms, nodes, node]);
        answer.put_slice(b"\0\x09127.0.0.1");
        let topics = request.get_i32().max(0);
        put(
            answer,
            &[self.port.into(), no_rack_or_cluster, node, topics],
        );
        for _ in 0..topics {
            let (error, is_internal) = (0, 0);
            answer.put_i16(error);
            answer.put_slice(string(&mut request));
            answer.put_u8(is_internal);
            answer.put_i32(self.partitions);
            for index in 0..self.partitions {
                answer.put_i16(error);
                put(answer, &[index, node, nodes, node, nodes, node]);
            }
        }
    }
}

fn api_versions(version: i16, answer: &mut Vec<u8>) {
    answer.put_i16(if version == 0 { 0 } else { UNSUPPORTED_VERSION });
    answer.put_i32(VERSIONS.len() as i32);
    for (key, version) in VERSIONS {
        answer.extend([key, version, version].map(i16::to_be_bytes).concat());
    }
}

fn offsets(mut request: &[u8], answer: &mut Vec<u8>) {
    let _replica = request.get_i32();
    // The request has a time. The answer has an error, a time and an offset.
    each_partition(request, |_| 8, answer, 2 + 2 * 8);
}

fn produced(mut request: &[u8], answer: &mut Vec<u8>) {
    let _transactional_id = string(&mut request);
    let (_acks, _timeout_ms) = (request.get_i16(), request.get_i32());
    // The request has records. The answer has an error, an offset, a time and the start of the log.
    each_partition(
        request,
        |mut it| 4 + it.get_u32() as usize,
        answer,
        2 + 3 * 8,
    );
    let throttle_ms = 0;
    answer.put_i32(throttle_ms);
}

/// Skips `len` bytes of each partition in the request, and answers it with so many zeros.
fn each_partition(mut request: &[u8], len: fn(&[u8]) -> usize, answer: &mut Vec<u8>, zeros: usize) {
    let topics = request.get_i32();
    answer.put_i32(topics);
    for _ in 0..topics {
        answer.put_slice(string(&mut request));
        let partitions = request.get_i32();
        answer.put_i32(partitions);
        for _ in 0..partitions {
            answer.put_i32(request.get_i32());
            request.advance(len(request));
            answer.put_bytes(0, zeros);
        }
    }
}

/// Takes a string together with its length.
fn string<'a>(request: &mut &'a [u8]) -> &'a [u8] {
    let len = (&request[..]).get_i16().max(0) as usize;
    request.split_off(..2 + len).unwrap()
}

fn put(answer: &mut Vec<u8>, numbers: &[i32]) {
    answer.extend(numbers.iter().flat_map(|it| it.to_be_bytes()));
}
