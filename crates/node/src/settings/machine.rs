//! Limits that follow from the machine.
//!
//! Kafka has no limit on connections and on queued requests unless somebody sets one. Ottla's defaults follow from the
//! file descriptors and the memory that the process may have.

use std::path::{Path, PathBuf};

use broker::OpenFiles;
use env_tokio::os;

/// The default for connections. More would need gigabytes for buffers.
const CONNECTIONS_MAX: usize = 100_000;
/// Queued requests may use this share of the memory.
const REQUESTS_PERCENT: u64 = 25;
const REQUEST_BYTES: (u64, u64) = (16 << 20, 16 << 30);
const STATE_BYTES_MIN: u64 = 16 << 20;
/// Below this, caches and buffers shrink with the memory.
const SMALL_MEMORY: u64 = 1 << 30;

/// The resources that this process may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Machine {
    /// File descriptors (`RLIMIT_NOFILE`). `None` means no limit.
    pub descriptors: Option<u64>,
    /// Bytes of memory of the machine or the control group, whichever is less.
    pub memory: Option<u64>,
    pub cores: usize,
}

impl Machine {
    /// The resources of this process, with the hard limit on file descriptors.
    pub fn this() -> Machine {
        Machine {
            descriptors: os::open_files_max(),
            memory: memory(Path::new("/")).or_else(os::physical_memory),
            cores: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        }
    }

    /// The size on this machine of a cache or buffer that usually has `bytes`.
    pub(crate) fn scaled(self, bytes: usize) -> usize {
        let memory = self.memory.unwrap_or(u64::MAX).min(SMALL_MEMORY);
        (bytes as u64 * memory / SMALL_MEMORY) as usize
    }

    /// The most state of clients that coordinators load. With more, the node could run out of memory.
    pub(crate) fn loaded_state_bytes_max(self) -> usize {
        usize::try_from(self.memory.unwrap_or(u64::MAX) / 8 * 5).unwrap_or(usize::MAX)
    }

    /// The memory that recovery takes for each of its two needs. Together they stay below the caches of a running node.
    pub(crate) fn recovery_bytes(self) -> usize {
        usize::try_from(self.memory.unwrap_or(u64::MAX) / 32).unwrap_or(usize::MAX)
    }

    /// Divides the file descriptors, if `connections_max` connections are allowed.
    pub fn open_files(self, connections_max: usize) -> OpenFiles {
        let limit = self.descriptors.unwrap_or(u64::MAX);
        OpenFiles::divide(
            usize::try_from(limit).unwrap_or(usize::MAX),
            connections_max,
        )
    }
}

/// The default of a key that depends on the machine, and how it was calculated.
pub(crate) fn default_of(key: &str, machine: Machine) -> Option<(u64, String)> {
    match key {
        "max.connections" => {
            let files = machine.open_files(CONNECTIONS_MAX);
            let how = match machine.descriptors {
                Some(limit) => format!(
                    "default: half of the {limit} files that the process may have open, at most {CONNECTIONS_MAX}"
                ),
                None => "default: the process may have any number of files open".to_owned(),
            };
            Some((files.connections as u64, how))
        }
        "queued.max.request.bytes" => {
            let (memory, (low, high)) = (machine.memory?, REQUEST_BYTES);
            let share = memory / 100 * REQUESTS_PERCENT + memory % 100 * REQUESTS_PERCENT / 100;
            let how = format!(
                "default: {REQUESTS_PERCENT} % of the {memory} bytes of memory that the process may use, but {low} to \
                 {high}"
            );
            Some((share.clamp(low, high), how))
        }
        "ottla.client.state.bytes" => {
            let memory = machine.memory?;
            let how = format!(
                "default: a quarter of the {memory} bytes of memory that the process may use"
            );
            Some(((memory / 4).max(STATE_BYTES_MIN), how))
        }
        "ottla.disk.threads" => {
            let how = "default: two for each core, but 16 to 64".to_owned();
            Some(((2 * machine.cores as u64).clamp(16, 64), how))
        }
        // Each shard gets an equal part, and consumers may read a record only after its commit.
        "ottla.log.cache.bytes" => {
            let how = "default: 32 MiB for each core, up to a tenth of the memory, but at least 128 MiB, or an \
                       eighth of a memory below 1 GiB";
            let bytes = (machine.cores as u64 * (32 << 20)).min(machine.memory? / 10);
            Some((bytes.max(machine.scaled(128 << 20) as u64), how.to_owned()))
        }
        "log.cleaner.dedupe.buffer.size" if machine.memory? < SMALL_MEMORY => {
            let how = "default: an eighth of a memory below 1 GiB".to_owned();
            Some((machine.scaled(128 << 20) as u64, how))
        }
        _ => None,
    }
}

/// The memory of the machine, or the lowest limit of the control groups that this process is in.
fn memory(root: &Path) -> Option<u64> {
    let total = std::fs::read_to_string(root.join("proc/meminfo")).ok();
    let total = total.and_then(|text| {
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix("MemTotal:"))?;
        let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
        kib.checked_mul(1024)
    });
    let groups = std::fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().flat_map(|line| limits(root, line));
    total.into_iter().chain(limits).min()
}

/// The limits for one line of `/proc/self/cgroup` (`number:controllers:path`): of the group and of its parents.
fn limits(root: &Path, line: &str) -> Vec<u64> {
    let mut parts = line.splitn(3, ':').skip(1);
    let (Some(controllers), Some(path)) = (parts.next(), parts.next()) else {
        return Vec::new();
    };
    let (mount, file) = match controllers {
        "" => ("sys/fs/cgroup", "memory.max"),
        other if other.split(',').any(|one| one == "memory") => {
            ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
        }
        _ => return Vec::new(),
    };
    let mount = root.join(mount);
    let own: PathBuf = mount.join(path.trim_start_matches('/'));
    own.ancestors()
        .take_while(|folder| folder.starts_with(&mount))
        .filter_map(|folder| std::fs::read_to_string(folder.join(file)).ok())
        .filter_map(|text| text.trim().parse().ok())
        .collect()
}

pub(super) fn host_name() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_have_bounds() {
        let value_of = |key: &str, of: u64| {
            let machine = Machine {
                descriptors: Some(of),
                memory: Some(of),
                cores: 16,
            };
            default_of(key, machine).unwrap().0
        };
        for (of, value) in [(1064, 500), (10, 1), (u64::MAX, 100_000)] {
            assert_eq!(value_of("max.connections", of), value);
        }
        for (of, value) in [(4 << 30, 1 << 30), (0, 16 << 20), (u64::MAX, 16 << 30)] {
            assert_eq!(value_of("queued.max.request.bytes", of), value);
        }
        for (of, value) in [
            (256 << 20, 32 << 20),
            (1 << 30, 128 << 20),
            (2000 << 20, 200 << 20),
            (u64::MAX, 512 << 20),
        ] {
            assert_eq!(value_of("ottla.log.cache.bytes", of), value);
        }
        assert_eq!(
            value_of("log.cleaner.dedupe.buffer.size", 256 << 20),
            32 << 20
        );
        assert_eq!(value_of("ottla.disk.threads", 0), 32);
        for (of, value) in [(256 << 20, 64 << 20), (0, 16 << 20)] {
            assert_eq!(value_of("ottla.client.state.bytes", of), value);
        }
    }

    #[test]
    fn without_a_limit_there_is_no_default() {
        let machine = Machine {
            descriptors: None,
            memory: None,
            cores: 1,
        };
        assert_eq!(default_of("queued.max.request.bytes", machine), None);
        let (connections, _) = default_of("max.connections", machine).unwrap();
        assert_eq!(connections, CONNECTIONS_MAX as u64);
        assert_eq!(default_of("num.partitions", Machine::this()), None);
    }

    #[test]
    fn the_lowest_limit_counts() {
        let root = std::env::temp_dir().join(format!("ottla-machine-{}", std::process::id()));
        let put = |path: &str, text: &str| {
            let path = root.join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        put("proc/meminfo", "MemTotal:       16384 kB\nMemFree: 1 kB\n");
        assert_eq!(memory(&root), Some(16 << 20));
        put("proc/self/cgroup", "0::/a.slice/b.service\n");
        put("sys/fs/cgroup/a.slice/b.service/memory.max", "max\n");
        assert_eq!(memory(&root), Some(16 << 20));
        put("sys/fs/cgroup/a.slice/memory.max", "8388608\n");
        assert_eq!(memory(&root), Some(8 << 20));
        // Version 1 of control groups, in a container: the path is the host's and does not exist here.
        put(
            "proc/self/cgroup",
            "3:cpu:/docker/1\n4:memory:/docker/1\n0::/docker/1\n",
        );
        put("sys/fs/cgroup/memory/memory.limit_in_bytes", "4194304\n");
        assert_eq!(memory(&root), Some(4 << 20));
        std::fs::remove_dir_all(&root).unwrap();
    }

    #[test]
    fn this_machine_has_memory() {
        assert!(Machine::this().memory.unwrap() > 1 << 20);
    }
}
