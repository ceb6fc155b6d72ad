//! A second cluster. It lives in a world of its own, with the same host names, and shares only the bucket.
//!
//! So the checks of the first cluster need not know it. What it deletes is judged, and stays (see [`super::store`]).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use broker::BrokerConfig;
use bytes::Bytes;
use env::{Disk, Env, File, OpenMode, OpenOptions};
use metadata::{Image, ResourceType};
use protocol::config_record::ConfigRecord;
use types::{ClusterId, Uuid};
use world::{Profile, SimEnv, World};

use super::kinds::Origin;
use super::store;
use super::supervisor::Site;
use crate::cluster::{broker_config, host_of};
use crate::scenario::{Node, Role, Scenario, node_id};

/// The two worlds take turns after so much simulated time.
const STEP_MS: u64 = 20;
const CLUSTER: [u8; 16] = [0xc3; 16];
const SPACE: Uuid = Uuid([0xc4; 16]);

pub(super) struct Neighbour {
    world: World,
    origin: Origin,
}

/// What a node gets before its first start.
#[derive(Clone)]
enum Seed {
    Files(Arc<BTreeMap<PathBuf, Bytes>>),
    Metadata(Box<Image>),
}

impl Neighbour {
    /// `None` if the first cluster has no snapshot in a bucket yet.
    pub fn new(first: &World, site: &Site, origin: Origin) -> Option<Neighbour> {
        let (scenario, snapshot) = {
            let inner = site.history.lock();
            (inner.scenario.clone()?, inner.newest_snapshot()?)
        };
        let nodes = match origin {
            Origin::Disks => copies(first, site, &scenario),
            _ => vec![restored(&scenario, &snapshot, origin)?],
        };
        let mut world = World::new(!first.seed(), Profile::calm());
        for (mut config, seed) in nodes {
            config.objects = Some(store::of_neighbour(&site.history)?);
            let host = host_of(config.node_id);
            world.add_node(&host, move |env| serve(env, config.clone(), seed.clone()));
        }
        Some(Neighbour { world, origin })
    }

    /// Starts its nodes, and runs them for `ms`, or until the faults end.
    pub fn run(mut self, first: &mut World, site: &Site, ms: u64) {
        let wall_ms = first.wall_ms(site.servers[0].machine);
        for node in self.world.nodes() {
            let behind_ms = wall_ms - self.world.wall_ms(node);
            self.world.jump_wall_clock(node, behind_ms);
            self.world.start(node);
        }
        site.history.lock().neighbour_starts(self.origin);
        self.step(first, site, ms);
    }

    fn step(mut self, first: &mut World, site: &Site, left_ms: u64) {
        // Recordings show the first cluster.
        let quiet = tracing::subscriber::NoSubscriber::default();
        let step = || self.world.run_for(Duration::from_millis(STEP_MS));
        if let Err(failure) = tracing::subscriber::with_default(quiet, step) {
            crate::run::judge_failure(&failure, &site.history);
        } else if let Some(left_ms) = left_ms.checked_sub(STEP_MS) {
            site.later(first, STEP_MS, move |first, site| {
                self.step(first, site, left_ms);
            });
        }
    }
}

fn copies(first: &World, site: &Site, scenario: &Scenario) -> Vec<(BrokerConfig, Seed)> {
    let copy = |(index, server): (usize, &super::process::Server)| {
        let paths = first.files(server.machine).into_keys().map(PathBuf::from);
        let read =
            |path: PathBuf| Some((path.clone(), first.visible_bytes(server.machine, &path)?));
        let files = Arc::new(paths.filter_map(read).collect());
        (broker_config(scenario, index), Seed::Files(files))
    };
    site.servers.iter().enumerate().map(copy).collect()
}

fn restored(first: &Scenario, snapshot: &Image, origin: Origin) -> Option<(BrokerConfig, Seed)> {
    let mut scenario = first.clone();
    scenario.cluster.nodes = vec![Node {
        role: Role::Combined,
        rack: None,
    }];
    scenario.cluster.controller_listener = false;
    let mut config = broker_config(&scenario, 0);
    config.cluster_id = None;
    let id = ClusterId::from(Uuid(CLUSTER));
    let mut image = tier::restore::image(snapshot, id, node_id(0), SPACE).ok()?;
    if origin == Origin::Adoption {
        let record = ConfigRecord {
            resource_type: ResourceType::Broker.number(),
            resource_name: "".into(),
            name: metadata::bucket::ADOPT.into(),
            value: Some("true".into()),
        };
        image.apply(&record.into()).ok()?;
    }
    Some((config, Seed::Metadata(Box::new(image))))
}

async fn serve(env: SimEnv, config: BrokerConfig, seed: Seed) {
    match seed {
        Seed::Files(files) => {
            for (path, bytes) in &*files {
                let written = write(&env, path, bytes.clone()).await;
                written.expect("a calm disk takes a file");
            }
        }
        Seed::Metadata(image) => {
            let founded = broker_sim::found_quorum(&env, &config, *image).await;
            founded.expect("a calm disk takes the metadata");
        }
    }
    // The copy of a damaged disk may not start.
    if let Ok(node) = broker_sim::start(env, config).await {
        node.failed().await;
    }
}

async fn write(env: &SimEnv, path: &Path, bytes: Bytes) -> Option<()> {
    let options = OpenOptions {
        write: true,
        create: true,
        exclusive: false,
        mode: OpenMode::Buffered,
    };
    env.disk().create_dir_all(path.parent()?).await.ok()?;
    let file = env.disk().open(path, options).await.ok()?;
    if !bytes.is_empty() {
        file.write_at(0, vec![bytes]).await.ok()?;
    }
    Some(())
}
