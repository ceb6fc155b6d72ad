//! Starts brokers with empty data. They are stopped and removed when they are dropped.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};

use crate::admin;
use crate::usage::Usage;

const START: Duration = Duration::from_secs(120);

/// The options of Kafka's start script.
const JVM: &str = "-Xms1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 \
     -XX:+ExplicitGCInvokesConcurrent";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Ottla,
    Kafka,
}

#[derive(Debug)]
pub(crate) struct Peer {
    kind: Kind,
    /// Of the nodes 1, 2, ...
    addresses: Vec<SocketAddr>,
    pids: Vec<u32>,
    children: Vec<Child>,
    dir: Option<PathBuf>,
    started_in: Duration,
}

/// An idle broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rest {
    /// The time from the start to the first response.
    pub(crate) started_in: Duration,
    pub(crate) memory_bytes: u64,
    /// The share of one core.
    pub(crate) cpu_share: f64,
}

impl Peer {
    /// A broker that is already running.
    pub(crate) fn running(address: SocketAddr, pid: Option<u32>, kafka: bool) -> Peer {
        Peer {
            kind: if kafka { Kind::Kafka } else { Kind::Ottla },
            addresses: vec![address],
            pids: Vec::from_iter(pid),
            children: Vec::new(),
            dir: None,
            started_in: Duration::ZERO,
        }
    }

    fn new(kind: Kind, dir: &Path, nodes: u16) -> Result<Peer> {
        Ok(Peer {
            kind,
            addresses: free_addresses(nodes)?,
            pids: Vec::new(),
            children: Vec::new(),
            dir: Some(dir.to_owned()),
            started_in: Duration::ZERO,
        })
    }

    pub(crate) fn ottla(binary: &Path, data: &Path, nodes: u16) -> Result<Peer> {
        let dir = fresh_dir(data, "ottla")?;
        let mut peer = Peer::new(Kind::Ottla, &dir, nodes)?;
        let voters = (1..)
            .zip(&peer.addresses)
            .map(|(id, at)| format!("{id}@{at}"));
        let voters = voters.collect::<Vec<_>>().join(",");
        let started = Instant::now();
        for id in 1..=nodes {
            let mut command = Command::new(binary);
            for (name, _) in std::env::vars_os() {
                let known = name.to_string_lossy();
                // The server would read these variables as settings.
                if known.starts_with("OTTLA_") || known.starts_with("KAFKA_") {
                    command.env_remove(&name);
                }
            }
            let child = command
                .args(["serve", "-Xcluster.id=MkU3OEVBNTcwNTJENDM2Qk"])
                // As `tests/peers/kafka.sh` sets them.
                .arg("-Xgroup.initial.rebalance.delay.ms=0")
                .arg("-Xgroup.consumer.assignment.interval.ms=0")
                .arg(format!("-Xcontroller.quorum.voters={voters}"))
                .arg(format!("--node-id={id}"))
                .arg("--data")
                .arg(dir.join(format!("data-{id}")))
                .stdout(Stdio::null())
                .stderr(std::fs::File::create(dir.join(format!("{id}.log")))?)
                .spawn()
                .with_context(|| binary.display().to_string())?;
            peer.pids.push(child.id());
            peer.children.push(child);
        }
        peer.wait(started)?;
        Ok(peer)
    }

    /// Starts Apache Kafka with default settings and a heap of 1 GiB. The time for formatting does
    /// not count.
    pub(crate) fn kafka(libs: &Path, data: &Path, nodes: u16) -> Result<Peer> {
        let dir = fresh_dir(data, "kafka")?;
        let mut peer = Peer::new(Kind::Kafka, &dir, nodes)?;
        let settings = [
            // Delete the files of deleted topics soon, as Ottla does.
            "log.segment.delete.delay.ms=1000".to_owned(),
            format!("offsets.topic.replication.factor={}", nodes.min(3)),
            format!("transaction.state.log.replication.factor={}", nodes.min(3)),
        ];
        let status = Command::new(script())
            .arg("start")
            .arg(&dir)
            .arg(peer.leader(0).port().to_string())
            .arg(nodes.to_string())
            .env("KAFKA_LIBS", libs)
            .env("HEAP", "1g")
            .env("JVM", JVM)
            .env("EXTRA", settings.join("\n"))
            .stdout(Stdio::null())
            .status()
            .context("tests/peers/kafka.sh")?;
        if !status.success() {
            let log = std::fs::read_to_string(dir.join("1.log")).unwrap_or_default();
            bail!("Apache Kafka did not start:\n{log}");
        }
        for id in 1..=nodes {
            let pid = std::fs::read_to_string(dir.join(format!("{id}.pid")))?;
            peer.pids.push(pid.trim().parse()?);
        }
        peer.wait(Instant::now())?;
        peer.started_in = age(peer.pids[0])?;
        Ok(peer)
    }

    fn wait(&mut self, started: Instant) -> Result<()> {
        while admin::brokers(self.leader(0)) < self.addresses.len() {
            if started.elapsed() > START {
                bail!("{:?} did not answer", self.kind);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        self.started_in = started.elapsed();
        Ok(())
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    pub(crate) fn nodes(&self) -> i32 {
        self.addresses.len() as i32
    }

    /// The nodes lead the partitions in turn.
    pub(crate) fn leader(&self, partition: i32) -> SocketAddr {
        self.addresses[(partition % self.nodes()) as usize]
    }

    /// The sum over all nodes. Zero if the process ids are unknown.
    pub(crate) fn usage(&self) -> Result<Usage> {
        let mut sum = Usage {
            cpu_seconds: 0.0,
            memory_bytes: 0,
        };
        for pid in &self.pids {
            let usage = Usage::of(*pid)?;
            sum.cpu_seconds += usage.cpu_seconds;
            sum.memory_bytes += usage.memory_bytes;
        }
        Ok(sum)
    }

    pub(crate) fn memory_bytes(&self) -> Result<u64> {
        Ok(self.usage()?.memory_bytes)
    }

    /// Measures the broker while it is idle.
    pub(crate) fn rest(&self, time: Duration) -> Result<Rest> {
        // Wait until the broker has finished starting.
        std::thread::sleep(Duration::from_secs(2));
        let before = self.usage()?;
        std::thread::sleep(time);
        let after = self.usage()?;
        Ok(Rest {
            started_in: self.started_in,
            memory_bytes: after.memory_bytes,
            cpu_share: (after.cpu_seconds - before.cpu_seconds) / time.as_secs_f64(),
        })
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        for child in &mut self.children {
            let _ = child.kill();
            let _ = child.wait();
        }
        let Some(dir) = &self.dir else {
            return;
        };
        if self.kind == Kind::Kafka {
            let _ = Command::new(script()).arg("stop").arg(dir).status();
        }
        let _ = std::fs::remove_dir_all(dir);
    }
}

/// The time since the process started.
fn age(pid: u32) -> Result<Duration> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("a line of /proc/PID/stat")?;
    let started = fields
        .split_ascii_whitespace()
        .nth(19)
        .context("field 22")?;
    let ticks: u64 = started.parse()?;
    let uptime = std::fs::read_to_string("/proc/uptime")?;
    let uptime: f64 = uptime
        .split_ascii_whitespace()
        .next()
        .context("the uptime")?
        .parse()?;
    let started = ticks as f64 / rustix::param::clock_ticks_per_second() as f64;
    Ok(Duration::from_secs_f64((uptime - started).max(0.0)))
}

fn script() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../peers/kafka.sh")
}

fn fresh_dir(data: &Path, name: &str) -> Result<PathBuf> {
    let dir = data.join(format!("ottla-bench-{name}-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&dir)?;
    Ok(dir)
}

/// Every second of neighbouring free ports: Kafka's controllers take those in between. They are below the ports of
/// outgoing connections.
fn free_addresses(nodes: u16) -> Result<Vec<SocketAddr>> {
    let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
    let mut ranges = (19_000..32_000).map(|first| first..first + 2 * nodes);
    let free = ranges.find(|ports| {
        ports
            .clone()
            .all(|port| TcpListener::bind(address(port)).is_ok())
    });
    Ok(free
        .context("found no neighbouring free ports")?
        .step_by(2)
        .map(address)
        .collect())
}
