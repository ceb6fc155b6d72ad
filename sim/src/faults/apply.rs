//! Makes a fault happen.

use world::World;

use super::Planned;
use super::kind::{Strike, Subject};
use super::supervisor::Site;
use crate::recording::{What, note};

/// Applies a fault, and notes it for the viewer.
pub fn apply(world: &mut World, site: &Site, planned: &Planned) {
    let (fault, hit) = (&planned.fault, &site.resolve(&planned.on));
    tracing::info!(nodes = ?hit.iter().map(|server| server.id.0).collect::<Vec<_>>(), "{fault:?}");
    let machines = match fault.subject() {
        Subject::Nodes => hit.iter().map(|server| server.machine).collect(),
        Subject::Client(client) => vec![site.client(client)],
        Subject::Nobody => Vec::new(),
    };
    let name = fault.name();
    for machine in machines {
        let what = || What::Fault(name, fault.to_string());
        note(world.now_ns(), Some(machine.index()), what);
    }
    fault.apply(&mut Strike {
        world,
        site,
        hit,
        name,
    });
}
