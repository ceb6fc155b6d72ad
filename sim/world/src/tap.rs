//! Shows what some nodes send to each other and which files they rename and sync, as a packet
//! capture and a trace of system calls would.

use std::path::PathBuf;

use bytes::Bytes;

use crate::disk::tree::Ino;
use crate::network::ConnectionKey;
use crate::node::NodeId;
use crate::world::World;

/// A connection. Its id is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnectionId(pub(crate) ConnectionKey);

/// A file on the disk of a node.
#[derive(Clone, Copy, Debug)]
pub struct FileId(pub(crate) Ino);

/// One direction of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The connection.
    pub connection: ConnectionId,
    /// Whether the sender is the end that has accepted the connection.
    pub is_from_server: bool,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
}

/// What a node has just done.
#[derive(Clone, Debug)]
pub enum Tapped {
    /// It has sent bytes. They have not arrived yet, and may never arrive.
    Sent(Route, Bytes),
    /// It has given a file or a directory this name.
    Renamed(NodeId, PathBuf),
    /// It has deleted this file.
    Removed(NodeId, PathBuf),
    /// It has begun to sync a file. Nothing of that is durable yet.
    Syncing(NodeId, FileId),
    /// It has reported an event, and the observers have accepted it.
    Reported(crate::SeenAt),
}

pub(crate) type Tap = Box<dyn FnMut(&mut World, Tapped) + Send>;
pub(crate) type AfterPoll = Box<dyn FnMut(&mut World, NodeId) + Send>;

impl World {
    /// Calls `after` after each poll, with the node of the task. It comes after the observers and the tap.
    pub fn after_each_poll(&mut self, after: impl FnMut(&mut World, NodeId) + Send + 'static) {
        self.after_poll = Some(Box::new(after));
    }

    /// Calls `tap` after each poll with what the first `nodes` nodes have done. Bytes for other
    /// nodes are left out.
    pub fn tap(&mut self, nodes: usize, tap: impl FnMut(&mut World, Tapped) + Send + 'static) {
        self.core().tapped_nodes = nodes as u32;
        self.tap = Some(Box::new(tap));
    }

    /// The path of a file, unless it is deleted. This searches the whole disk.
    #[must_use]
    pub fn path_of(&self, node: NodeId, file: FileId) -> Option<String> {
        self.core().disk_of(node.0).tree.path_of(file.0)
    }

    /// Nothing arrives on this route for a while.
    pub fn hold(&mut self, route: Route, for_ns: u64) {
        let core = &mut *self.core();
        if let Some(link) = core.network.link(route.connection.0) {
            let pipe = &mut link.pipes[usize::from(route.is_from_server)];
            let moments = pipe.under_way.iter_mut().map(|(moment, _)| moment);
            for moment in moments.chain([&mut pipe.last_moment]) {
                *moment = (*moment).max(core.now + for_ns);
            }
        }
    }
}
