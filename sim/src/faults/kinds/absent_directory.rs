//! The fault `absent-directory`.

use std::fmt::{self, Display, Formatter};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use storage::format::names::parse_dir_name;
use types::{TopicPartition, Uuid};
use world::World;

use crate::cluster::LOG_DIRS;
use crate::faults::kind::{Kind, Strike};
use crate::faults::process::{DiskIn, Server};
use crate::faults::supervisor::Site;
use crate::oracles::about;

/// Where a directory waits. The paths of its logs keep their depth, because the checks read them.
const ASIDE: &str = "/absent";

/// The node is killed, and starts without one of its directories. Later it is killed again, and gets it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AbsentDirectory {
    /// How long it lasts.
    pub ms: u64,
    /// The log whose directory is absent, modulo the number of logs. Without it, the second log directory is an empty
    /// mount point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<usize>,
}

/// What a node lacks now.
#[derive(Clone, Debug)]
pub(crate) struct Absence {
    /// Where the directory belongs.
    home: PathBuf,
    /// The logs in it, with the names of their directories.
    logs: Vec<(TopicPartition, String)>,
}

impl Kind for AbsentDirectory {
    const NAME: &str = "absent-directory";
    const KEEPS_DATA: bool = false;

    fn apply(&self, strike: &mut Strike<'_>) {
        strike.each_node(|world, site, server| {
            let may_begin = {
                let state = server.state();
                state.has_served && state.disk_in == DiskIn::Own && state.absence.is_none()
            };
            if may_begin && let Some(absence) = self.choose(world, site, server) {
                take_away(world, site, server, absence);
                give_back_later(world, site, server.clone(), self.ms);
            }
        });
    }
}

impl AbsentDirectory {
    fn choose(&self, world: &World, site: &Site, server: &Server) -> Option<Absence> {
        let names = LOG_DIRS.map(|dir| world.list(server.machine, dir.as_ref()));
        // During a move, the other copy would take the place of the absent one.
        let is_log = |name: &&String| parse_dir_name(name).is_some();
        if names[0]
            .iter()
            .filter(is_log)
            .any(|it| names[1].contains(it))
        {
            return None;
        }
        let logs_in = |dir: usize| {
            let logs = names[dir].iter().filter_map(move |name| {
                let path = Path::new(LOG_DIRS[dir]).join(name);
                let text = world.visible_bytes(server.machine, &path.join("partition.metadata"))?;
                let id = std::str::from_utf8(&text).ok()?.rsplit(' ').next()?;
                let at = TopicPartition {
                    topic_id: id.parse().ok().filter(|it| *it != Uuid::METADATA_TOPIC)?,
                    partition: parse_dir_name(name)?.1,
                };
                Some((path, (at, name.clone())))
            });
            Vec::from_iter(logs)
        };
        let Some(log) = self.log else {
            let logs = logs_in(1).into_iter().map(|it| it.1).collect();
            let home = LOG_DIRS[1].into();
            return (!names[1].is_empty()).then_some(Absence { home, logs });
        };
        // Most logs belong to coordinators, and have no records.
        let mut all = [logs_in(0), logs_in(1)].concat();
        all.retain(|(_, (at, _))| site.history.committed_end(*at) > 0);
        let (home, log) = all.into_iter().cycle().nth(log)?;
        let logs = vec![log];
        Some(Absence { home, logs })
    }
}

impl Display for AbsentDirectory {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let what = match self.log {
            Some(_) => "the directory of a log",
            None => "its second disk",
        };
        write!(f, "restarts without {what} for {} ms", self.ms)
    }
}

impl Absence {
    fn is_disk(&self) -> bool {
        self.home == Path::new(LOG_DIRS[1])
    }

    fn aside(&self) -> PathBuf {
        match self.is_disk() {
            true => ASIDE.into(),
            false => Path::new(ASIDE).join(&self.logs[0].1),
        }
    }
}

fn take_away(world: &mut World, site: &Site, server: &Server, absence: Absence) {
    site.crash(world, server, false, 5);
    world.lose_directory(server.machine, ASIDE.as_ref());
    if world.move_directory(server.machine, &absence.home, &absence.aside()) {
        let logs = absence.logs.iter().map(|it| it.0);
        site.history.logs_absent(server.id, logs.collect());
        site.history.exercised(AbsentDirectory::NAME);
        server.state().absence = Some(absence);
    }
}

fn give_back_later(world: &mut World, site: &Site, server: Server, ms: u64) {
    site.later(world, ms, move |world, site| {
        let has_own_disk = server.state().disk_in == DiskIn::Own;
        match has_own_disk {
            true => give_back(world, site, &server),
            false => give_back_later(world, site, server, 100),
        }
    });
}

/// Puts an absent directory back, if there is one.
pub(crate) fn give_back(world: &mut World, site: &Site, server: &Server) {
    let Some(absence) = server.state().absence.take() else {
        return;
    };
    let machine = server.machine;
    if world.list(machine, &absence.aside()).is_empty() {
        // The whole disk was replaced meanwhile.
        return site.history.logs_back(server.id, &[]);
    }
    site.crash(world, server, false, 5);
    if absence.is_disk() {
        let mut written = world.list(machine, &absence.home);
        written.retain(|it| it == "meta.properties" || parse_dir_name(it).is_some());
        let _about = about::node(server.id);
        site.history.judge("L17", written.is_empty(), || {
            format!(
                "node {} has written {written:?} below the mount point of its disk",
                server.id
            )
        });
        world.lose_directory(machine, &absence.home);
    }
    // The checks follow one copy of a log on each node, so a new copy stays and the old one does not return.
    let names = LOG_DIRS
        .map(|dir| world.list(machine, dir.as_ref()))
        .concat();
    let mut replaced = Vec::new();
    for (at, name) in absence.logs.iter().filter(|it| names.contains(&it.1)) {
        world.lose_directory(machine, &Path::new(ASIDE).join(name));
        replaced.push(*at);
    }
    world.move_directory(machine, &absence.aside(), &absence.home);
    site.history.logs_back(server.id, &replaced);
}
