//! Simulated connections between nodes.
//!
//! A connection delivers all bytes once and in order, until it ends. The seed decides everything
//! else: how writes are split and joined, how long each part takes, and whether the connection
//! stalls, breaks or goes silent. A window limits the bytes in transit, so a slow reader blocks the
//! writer.
//!
//! Packets are not simulated. Packet loss appears as a delay, and finally as a reset.

pub(crate) mod connection;
pub(crate) mod listener;
pub(crate) mod pipe;
pub(crate) mod wire;

pub use connection::{SimConnection, SimReader, SimWriter};
pub use listener::SimListener;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::task::Waker;

use env::Network;

use crate::network::listener::Listening;
use crate::network::pipe::Pipe;
use crate::profile::NetworkProfile;
use crate::seed::{ChaCha8Rng, Draw};
use crate::shared::{Core, Handle};
use crate::strikes::Strikes;

/// One second in nanoseconds.
pub(crate) const SECOND: u64 = 1_000_000_000;

/// The id of a connection: its slot, and how often the slot was reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ConnectionKey {
    pub(crate) slot: u32,
    generation: u32,
}

/// Something arrives at a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Arrival {
    /// The first packet of a connection arrives at the server.
    Syn {
        connection: ConnectionKey,
        attempt: u32,
    },
    /// The server's answer arrives at the client.
    SynAck { connection: ConnectionKey },
    /// The server has refused the connection, or the client's timeout has ended.
    NoConnection {
        connection: ConnectionKey,
        refused: bool,
    },
    /// The next bytes arrive.
    Bytes { connection: ConnectionKey, from: u8 },
    /// One end learns that the connection is broken.
    Reset {
        connection: ConnectionKey,
        end: u8,
        timed_out: bool,
    },
}

/// One end of a connection.
#[derive(Debug)]
pub(crate) struct End {
    pub(crate) node: u32,
    pub(crate) incarnation: u32,
    pub(crate) addr: SocketAddr,
    pub(crate) reader_open: bool,
    pub(crate) writer_open: bool,
    /// The machine does not know this end any more, and answers packets with a reset.
    pub(crate) gone: bool,
    pub(crate) broken: Option<io::ErrorKind>,
    pub(crate) reader: Option<Waker>,
    pub(crate) writer: Option<Waker>,
}

impl End {
    pub(crate) fn is_released(&self) -> bool {
        !self.reader_open && !self.writer_open
    }

    pub(crate) fn wake(&mut self) {
        for waker in [self.reader.take(), self.writer.take()]
            .into_iter()
            .flatten()
        {
            waker.wake();
        }
    }
}

/// The state of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Connecting,
    /// In the backlog of the listener, or accepted.
    Established,
    Failed(io::ErrorKind),
}

#[derive(Debug)]
pub(crate) struct Link {
    /// The client's end, then the server's.
    pub(crate) ends: [End; 2],
    /// The bytes that each end sends.
    pub(crate) pipes: [Pipe; 2],
    pub(crate) phase: Phase,
    pub(crate) connecting: Option<Waker>,
    /// The client resets the connection before the server can accept it.
    pub(crate) is_reset_at_once: bool,
}

struct Slot {
    generation: u32,
    link: Option<Box<Link>>,
}

pub(crate) struct NetworkState {
    pub(crate) rng: ChaCha8Rng,
    pub(crate) profile: NetworkProfile,
    slots: Vec<Slot>,
    vacant: Vec<u32>,
    pub(crate) listeners: BTreeMap<(u32, u16), Listening>,
    next_listener: u64,
    /// The base delay from one node to another.
    delays: BTreeMap<(u32, u32), u64>,
    /// How long a byte takes from one node to another, where the bandwidth is limited.
    pub(crate) byte_ns: BTreeMap<(u32, u32), u64>,
    /// Interrupted directions between nodes, and the connections that wait for each.
    cut: BTreeMap<(u32, u32), BTreeSet<(ConnectionKey, u8)>>,
    /// Counts the faults that happened.
    pub(crate) strikes: Strikes,
}

impl NetworkState {
    pub(crate) fn new(profile: NetworkProfile, rng: ChaCha8Rng) -> NetworkState {
        NetworkState {
            rng,
            profile,
            slots: Vec::new(),
            vacant: Vec::new(),
            listeners: BTreeMap::new(),
            next_listener: 0,
            delays: BTreeMap::new(),
            byte_ns: BTreeMap::new(),
            cut: BTreeMap::new(),
            strikes: Strikes::default(),
        }
    }

    pub(crate) fn insert(&mut self, link: Link) -> ConnectionKey {
        let slot = self.vacant.pop().unwrap_or_else(|| {
            self.slots.push(Slot {
                generation: 0,
                link: None,
            });
            u32::try_from(self.slots.len() - 1).expect("fewer than 2^32 connections at a time")
        });
        let entry = &mut self.slots[slot as usize];
        entry.link = Some(Box::new(link));
        ConnectionKey {
            slot,
            generation: entry.generation,
        }
    }

    pub(crate) fn link(&mut self, key: ConnectionKey) -> Option<&mut Link> {
        let slot = self.slots.get_mut(key.slot as usize)?;
        if slot.generation == key.generation {
            slot.link.as_deref_mut()
        } else {
            None
        }
    }

    /// Removes a connection that both ends have closed.
    pub(crate) fn reap(&mut self, key: ConnectionKey) {
        let Some(link) = self.link(key) else { return };
        if link.ends.iter().all(|end| end.is_released() || end.gone)
            && link.ends.iter().all(End::is_released)
        {
            let slot = &mut self.slots[key.slot as usize];
            slot.generation += 1;
            slot.link = None;
            self.vacant.push(key.slot);
        }
    }

    /// No connection gets a new fault, and slow links become fast.
    pub(crate) fn heal(&mut self) {
        self.profile.heal();
        self.profile.delay_ns = NetworkProfile::calm().delay_ns;
        self.delays.clear();
        self.byte_ns.clear();
        let links = self.slots.iter_mut().filter_map(|slot| slot.link.as_mut());
        for pipe in links.flat_map(|link| &mut link.pipes) {
            pipe.fate = pipe::Fate::Fine;
        }
    }

    /// All connections.
    pub(crate) fn keys(&self) -> Vec<ConnectionKey> {
        let key = |(slot, entry): (usize, &Slot)| {
            entry.link.is_some().then_some(ConnectionKey {
                slot: slot as u32,
                generation: entry.generation,
            })
        };
        self.slots.iter().enumerate().filter_map(key).collect()
    }

    /// How long the next part takes from one node to another.
    pub(crate) fn delay(&mut self, from: u32, to: u32) -> u64 {
        let (profile, rng) = (&self.profile, &mut self.rng);
        if from == to {
            return rng.between(2_000, 20_000);
        }
        let base = *self
            .delays
            .entry((from, to))
            .or_insert_with(|| rng.magnitude(profile.delay_ns.start, profile.delay_ns.end));
        rng.heavy_tail(base)
    }

    pub(crate) fn is_cut(&self, from: u32, to: u32) -> bool {
        self.cut.contains_key(&(from, to))
    }

    /// Something waits until the interruption ends.
    pub(crate) fn hold(&mut self, from: u32, to: u32, connection: ConnectionKey, end: u8) {
        if let Some(held) = self.cut.get_mut(&(from, to)) {
            held.insert((connection, end));
            self.strikes.hit("net-held-by-partition");
        }
    }
}

pub(crate) fn ip_of(node: u32) -> Ipv4Addr {
    let [_, high, middle, low] = (node + 1).to_be_bytes();
    Ipv4Addr::new(10, high, middle, low)
}

impl Core {
    /// Interrupts one direction between two nodes.
    pub(crate) fn cut(&mut self, from: u32, to: u32) {
        self.network.cut.entry((from, to)).or_default();
    }

    /// Ends an interruption. Waiting bytes continue.
    pub(crate) fn free(&mut self, from: u32, to: u32) {
        for (connection, end) in self.network.cut.remove(&(from, to)).unwrap_or_default() {
            // They arrive with the next retransmission.
            let after = self.network.delay(from, to) + self.network.rng.below(SECOND / 2);
            self.plan(
                after,
                crate::executor::Due::Network(Arrival::Bytes {
                    connection,
                    from: end,
                }),
            );
        }
    }

    /// All interrupted directions.
    pub(crate) fn cuts(&self) -> Vec<(u32, u32)> {
        self.network.cut.keys().copied().collect()
    }

    /// Resolves a name or address for `node`. Returns the node and its address.
    pub(crate) fn resolve(&self, node: u32, host: &str) -> io::Result<(u32, IpAddr)> {
        if let Some(found) = self.nodes.iter().position(|known| &*known.name == host) {
            return Ok((found as u32, ip_of(found as u32).into()));
        }
        let ip: IpAddr = match host {
            "localhost" => Ipv4Addr::LOCALHOST.into(),
            _ => host.parse().map_err(|_| {
                io::Error::other(format!("failed to lookup address information: {host}"))
            })?,
        };
        if ip.is_loopback() || ip.is_unspecified() {
            return Ok((node, ip));
        }
        let found = (0..self.nodes.len() as u32).find(|other| IpAddr::from(ip_of(*other)) == ip);
        Ok((found.unwrap_or(crate::shared::NOBODY), ip))
    }
}

/// The network of a process.
#[derive(Clone)]
pub struct SimNetwork(pub(crate) Handle);

impl SimNetwork {
    /// Opens a connection and resets it before the server can accept it. A client with `SO_LINGER`
    /// 0 that closes at once does the same.
    ///
    /// # Errors
    /// As for [`Network::connect`].
    pub async fn connect_and_reset(&self, host: &str, port: u16) -> io::Result<()> {
        let mut opening = connection::Opening::start(&self.0, host, port)?;
        opening.reset_at_once();
        opening.await.map(drop)
    }
}

impl Network for SimNetwork {
    type Connection = SimConnection;
    type Listener = SimListener;

    async fn listen(&self, host: &str, port: u16) -> io::Result<SimListener> {
        SimListener::bind(&self.0, host, port)
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<SimConnection> {
        let opening = connection::Opening::start(&self.0, host, port)?;
        opening.await
    }
}

impl NetworkState {
    pub(crate) fn next_listener(&mut self) -> u64 {
        self.next_listener += 1;
        self.next_listener
    }
}
