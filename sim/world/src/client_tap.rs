//! Shows what the clients of a cluster send and receive, and how long their tasks mean to sleep.

use bytes::Bytes;

use crate::node::NodeId;
use crate::tap::Route;
use crate::world::World;

/// What has just happened to a client.
#[derive(Clone, Debug)]
pub enum ClientEvent {
    /// Bytes were sent by it or to it. They have not arrived yet, and may never arrive.
    Sent(Route, Bytes),
    /// It has set a timer.
    Sleeps {
        /// The client.
        node: NodeId,
        /// The simulated time at which the timer fires.
        until_ns: u64,
    },
}

pub(crate) type ClientTap = Box<dyn FnMut(&mut World, &'static str, ClientEvent) + Send>;

impl World {
    /// Calls `tap` after each poll with the name of the task, and with the events of the clients.
    /// The clients are the nodes that are added after this call.
    pub fn tap_clients(
        &mut self,
        tap: impl FnMut(&mut World, &'static str, ClientEvent) + Send + 'static,
    ) {
        self.client_tap = Some(Box::new(tap));
        let mut core = self.core();
        core.first_client = core.nodes.len() as u32;
    }

    pub(crate) fn tell_client_tap(&mut self, task: &'static str) {
        let Some(mut tap) = self.client_tap.take() else {
            return;
        };
        let events = std::mem::take(&mut self.core().client_events);
        for event in events {
            tap(self, task, event);
        }
        self.client_tap = Some(tap);
    }
}
