//! Shows each event of a run to a listener. A listener cannot change the run.

use bytes::Bytes;

use crate::node::NodeId;
use crate::trace::Event;
use crate::world::World;

/// An event, as a listener gets it.
#[derive(Clone, Copy, Debug)]
pub struct Heard<'a> {
    /// The simulated time.
    pub now_ns: u64,
    /// The node, unless the event concerns all of them.
    pub node: Option<NodeId>,
    /// The event.
    pub event: Event,
    /// The bytes of an [`Event::Sent`], or of an [`Event::DiskCall`] that writes.
    pub bytes: Option<&'a Bytes>,
}

pub(crate) type Listener = Box<dyn FnMut(Heard<'_>) + Send>;

impl World {
    /// Calls `listener` with each event from now on. It runs while the world is locked, so it must
    /// not use the world or an environment.
    pub fn listen(&mut self, listener: impl FnMut(Heard<'_>) + Send + 'static) {
        self.core().listener = Some(Box::new(listener));
    }
}
