//! What an operator does with the disk of a stopped node.

use std::path::Path;

use broker::{QuorumRecovery, RecoveryRequest};
use env::{Disk, Env};
use storage::tools::verify::Severity;
use types::BrokerId;

use crate::machine::{Descriptors, Machine, machine};
use crate::nodes::Nodes;

pub const METADATA: &str = "/data/__cluster_metadata-0";

impl Nodes {
    /// Runs a tool on the disk of a stopped node.
    pub fn with_disk<F>(&mut self, n: i32, tool: impl FnOnce(Machine) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let (node, world) = (self.machines[&n], &mut self.world);
        let name = format!("workshop-{}", world.now_ns());
        let workshop = world.add_node(&name, |_| std::future::pending());
        world.swap_disks(node, workshop);
        world.start(workshop);
        let env = machine(world.env(workshop), Descriptors::unlimited());
        let output = world.block_on(workshop, tool(env)).unwrap();
        world.kill(workshop);
        world.swap_disks(node, workshop);
        self.pause(1);
        output
    }

    /// Recovers the quorum on node `n`, with copies of the metadata of `survivors`.
    pub fn recover(
        &mut self,
        n: i32,
        survivors: &[i32],
        lost: &[i32],
    ) -> Result<QuorumRecovery, String> {
        let mut copies = Vec::new();
        for survivor in survivors {
            let node = self.machines[survivor];
            for path in self.world.files(node).into_keys() {
                if path.starts_with(METADATA) || path == "/data/meta.properties" {
                    let bytes = self.world.visible_bytes(node, path.as_ref()).unwrap();
                    copies.push((path.replace("/data", &format!("/copy-{survivor}")), bytes));
                }
            }
        }
        let request = RecoveryRequest {
            survivors: (survivors.iter().map(|it| format!("/copy-{it}").into())).collect(),
            lost: lost.iter().copied().map(BrokerId).collect(),
            newer: None,
            execute: true,
        };
        self.with_disk(n, move |env| async move {
            for (path, bytes) in copies {
                let (disk, path) = (env.disk(), Path::new(&path));
                disk.create_dir_all(path.parent().unwrap()).await.unwrap();
                (storage::format::files::replace_durably(disk, path, bytes).await).unwrap();
            }
            let recovery = broker::recover_quorum(&env, "/data".as_ref(), BrokerId(n), request);
            recovery.await.map_err(|error| error.to_string())
        })
    }

    /// The part of `ottla log repair` that concerns the metadata.
    pub fn repair_metadata(&mut self, n: i32) -> Result<Vec<String>, String> {
        self.with_disk(n, |env| async move {
            let dirs = ["/data".into()];
            let repaired = broker::repair_metadata(&env, "/data".as_ref(), &dirs).await;
            repaired.map_err(|error| error.to_string())
        })
    }

    /// The files of the metadata in which `ottla log verify` finds a fault.
    pub fn faulty_metadata_files(&mut self, n: i32) -> Vec<String> {
        self.with_disk(n, |env| async move {
            let log = storage::tools::verify(env.disk(), METADATA.as_ref()).await;
            let log = log.unwrap();
            let more = broker::verify_metadata(env.disk(), "/data".as_ref(), &log).await;
            let findings = more.unwrap().into_iter().chain(log.findings);
            let faults = findings.filter(|it| it.severity != Severity::Note);
            faults.map(|it| it.file).collect()
        })
    }

    /// Whether node `n` has a file whose path contains all these parts.
    pub fn has_file(&self, n: i32, parts: &[&str]) -> bool {
        let files = self.world.files(self.machines[&n]);
        (files.keys()).any(|path| parts.iter().all(|part| path.contains(part)))
    }
}
