//! `ottla serve --nodes N`: a cluster on one machine, for trying out and for tests.
//!
//! Each node is a process with its own port and data directory, so it can be killed like a node on a machine of its own.
//! A node that ends is started again after a pause.

use std::io::{BufRead, BufReader, Read};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use admin::address::{is_wildcard, parse_address};
use admin::exit::{self, Exit, Failure};
use admin::ids::fresh;
use admin::output::{self, Output, rows, table, tell};
use anyhow::{Context as _, Result};
use env::{Clock, Either3, Env as _, race3};
use env_tokio::{Runtime, RuntimeOptions, Signals, TokioEnv, Workers};
use rustix::process::{Pid, Signal, kill_process};
use storage::dirs::dir::LogDir;
use tokio::net::TcpSocket;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use types::Mono;

use super::configure::Hangups;
use super::ports;
use crate::serve::args::Serve;

/// How long a node stays down after it has ended.
const PAUSE: Duration = Duration::from_secs(5);
const FIRST_PORT: &str = "localhost:9092";
/// `--nodes` chooses these itself.
const CHOSEN: [&str; 8] = [
    "node.id",
    "broker.id",
    "process.roles",
    "listeners",
    "advertised.listeners",
    "controller.listener.names",
    "controller.quorum.voters",
    "log.dirs",
];

rows! {
    /// A cluster of several nodes on this machine.
    struct ClusterReady {
        /// Always `ready`.
        event: String,
        /// Addresses for clients.
        bootstrap: String,
        /// Id of the cluster.
        cluster_id: String,
        /// The nodes.
        nodes: Vec<NodeReady>,
        /// Start-up time in milliseconds.
        took_ms: f64,
    }
    /// A node in a process of its own.
    struct NodeReady {
        /// Id of the node.
        node: u16 => "NODE",
        /// Its address.
        address: String => "ADDRESS",
        /// Id of its process.
        pid: i32 => "PID",
        /// Data directory.
        data: String => "DATA",
        /// Address of its console, metrics and probes.
        http: Option<String> => "HTTP",
        /// URL of its schema registry; null if it has none.
        schemas: Option<String>,
    }
}

/// The settings of a node.
struct Plan {
    id: u16,
    address: String,
    data: PathBuf,
    args: Vec<String>,
    /// Known when the node is ready.
    http: Option<String>,
    schemas: Option<String>,
    /// Whether the node is to get SIGHUP. That would end a process that has just started.
    is_reload_due: bool,
}

/// A running process, or the time of the next start.
enum State {
    Running { pid: Pid, is_ready: bool },
    Down { until: Mono },
}

enum Event {
    /// SIGUSR1 has come.
    RecordingWanted,
    Ready {
        index: usize,
        http: Option<String>,
        schemas: Option<String>,
    },
    Ended(usize, std::io::Result<ExitStatus>),
}

pub(super) fn run(
    args: &Serve,
    count: u16,
    output: Output,
    log: &[(&'static str, String)],
) -> Result<Exit> {
    let started = Instant::now();
    let settings = args.sources.given(&[])?;
    settings.check(args.lenient).map_err(exit::configuration)?;
    if let Some(key) = CHOSEN.iter().find(|key| settings.get(key).is_some()) {
        return Err(Failure::usage(format!("--nodes chooses {key} itself"))
            .next(format!(
                "remove {key}, or start each node with a configuration of its own"
            ))
            .into());
    }
    let data = args.data.clone().unwrap_or_else(|| PathBuf::from("data"));
    let data = std::path::absolute(&data).with_context(|| format!("--data {}", data.display()))?;
    if data.join("meta.properties").exists() {
        let text = format!("{} has the data of a single node", data.display());
        let next = "choose another directory with `--data DIR`: each node gets a directory in it";
        return Err(Failure::new(Exit::Precondition, text).next(next).into());
    }
    let (addresses, _reserved) = addresses(args.listen.as_deref().unwrap_or(FIRST_PORT), count)?;
    // Child processes die with the thread that started them, so all work is done on this one.
    let runtime = Runtime::new(&RuntimeOptions {
        workers: Workers::Caller,
        ..RuntimeOptions::default()
    })
    .context("cannot start the runtime")?;
    let end = runtime.block_on(async {
        let env = runtime.env();
        for (id, address) in (1..).zip(&addresses) {
            ports::try_if_new(env, &node_dir(&data, id), parse_address(address)).await?;
        }
        let cluster_id = match settings.get("cluster.id") {
            Some(id) => id.to_owned(),
            None => cluster_id(env, &data, count).await?,
        };
        let plans = plans(args, &data, &addresses, &cluster_id);
        let signals = Signals::listen().context("cannot listen for signals")?;
        let mut cluster = Cluster::new(env.clone(), plans, log.to_vec());
        let ready = |cluster: &Cluster| {
            let ready = ClusterReady {
                event: "ready".to_owned(),
                bootstrap: addresses.join(","),
                cluster_id: cluster_id.clone(),
                nodes: cluster.rows(),
                took_ms: output::millis(started.elapsed()),
            };
            let urls: Vec<_> = ready.nodes.iter().filter_map(|it| it.schemas.clone()).collect();
            let schemas = match urls.is_empty() {
                true => String::new(),
                false => format!(", schemas on {}", urls.join(",")),
            };
            let text = format!(
                "ready: {count} nodes of cluster {cluster_id}, after {:.0} ms; clients connect to {}{schemas}\n\n{}",
                ready.took_ms,
                ready.bootstrap,
                table(output, &ready.nodes)
            );
            match output.is_text() {
                true => output::value(output, &ready, &text),
                false => Ok(output::item(&mut output::stdout(output), output, &ready)?),
            }
        };
        let end = cluster.supervise(signals, &Hangups::new(args), ready).await;
        cluster.stop().await;
        end
    });
    runtime.shutdown(Duration::from_secs(1));
    end
}

/// The addresses of the nodes: `first` and the ports after it, or free ports if its port is 0. Free ports stay
/// reserved as long as the sockets live.
fn addresses(first: &str, count: u16) -> Result<(Vec<String>, Vec<TcpSocket>)> {
    let (host, port) = first.rsplit_once(':').context("an address has a port")?;
    if is_wildcard(host.trim_matches(['[', ']'])) {
        let text = format!("--listen {first}: the nodes cannot connect to this address");
        return Err(Failure::usage(text)
            .next("write a name or address of this machine")
            .into());
    }
    let port: u16 = port.parse().context("a port is a number")?;
    if port > 0 {
        let last = port.checked_add(count - 1);
        last.ok_or_else(|| {
            Failure::usage(format!(
                "--listen {first}: there are not {count} ports from {port} on"
            ))
        })?;
        let ports = port..=port + (count - 1);
        return Ok((
            ports.map(|port| format!("{host}:{port}")).collect(),
            Vec::new(),
        ));
    }
    // The nodes must know each other's ports before they start.
    let sockets = (0..count).map(|_| reserve_port(host.trim_matches(['[', ']'])));
    let sockets = sockets.collect::<std::io::Result<Vec<_>>>();
    let sockets = sockets.with_context(|| format!("--listen {first}"))?;
    let address = |socket: &TcpSocket| Ok(format!("{host}:{}", socket.local_addr()?.port()));
    Ok((sockets.iter().map(address).collect::<Result<_>>()?, sockets))
}

/// The socket does not listen. So a node can use its port, but Linux gives it to no other program as a free one.
fn reserve_port(host: &str) -> std::io::Result<TcpSocket> {
    let bind = |address: SocketAddr| {
        let socket = match address {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        socket.set_reuseaddr(true)?;
        socket.bind(address).map(|()| socket)
    };
    let mut reserved = Err(std::io::ErrorKind::AddrNotAvailable.into());
    for address in (host, 0).to_socket_addrs()? {
        reserved = reserved.or_else(|_: std::io::Error| bind(address));
    }
    reserved
}

/// The cluster of the existing nodes in `data`, or a new one.
async fn cluster_id(env: &TokioEnv, data: &Path, count: u16) -> Result<String> {
    for id in 1..=count {
        let found = LogDir::cluster_of(env.disk(), &node_dir(data, id)).await;
        let what = format!("cannot read the data of node {id}");
        if let Some(cluster) = found.map_err(|error| Failure::storage(&what, error))? {
            return Ok(cluster.to_string());
        }
    }
    Ok(fresh::<1>(env)[0].to_string())
}

fn node_dir(data: &Path, id: u16) -> PathBuf {
    data.join(format!("node-{id}"))
}

fn plans(args: &Serve, data: &Path, addresses: &[String], cluster_id: &str) -> Vec<Plan> {
    let voters: Vec<String> = (1..)
        .zip(addresses)
        .map(|(id, at): (u16, _)| format!("{id}@{at}"))
        .collect();
    let voters = voters.join(",");
    let plan = |(id, address): (u16, &String)| {
        let data = node_dir(data, id);
        let mut words = vec![
            "serve".to_owned(),
            "--output=json".to_owned(),
            "--with-parent".to_owned(),
        ];
        words.extend(args.lenient.then(|| "--lenient".to_owned()));
        words.extend(args.sources.arguments());
        words.extend(args.schemas.iter().map(|at| format!("--schemas={at}")));
        words.extend([
            format!("--listen={address}"),
            format!("--data={}", data.display()),
        ]);
        let own = [
            format!("node.id={id}"),
            format!("cluster.id={cluster_id}"),
            format!("controller.quorum.voters={voters}"),
        ];
        words.extend(own.map(|setting| format!("-X{setting}")));
        Plan {
            id,
            address: address.clone(),
            data,
            args: words,
            http: None,
            schemas: None,
            is_reload_due: false,
        }
    };
    (1..).zip(addresses).map(plan).collect()
}

struct Cluster {
    env: TokioEnv,
    plans: Vec<Plan>,
    states: Vec<State>,
    /// Variables for the logs of the nodes.
    log: Vec<(&'static str, String)>,
    events: mpsc::UnboundedSender<Event>,
    inbox: mpsc::UnboundedReceiver<Event>,
}

impl Cluster {
    fn new(env: TokioEnv, plans: Vec<Plan>, log: Vec<(&'static str, String)>) -> Cluster {
        let (events, inbox) = mpsc::unbounded_channel();
        let until = env.clock().mono();
        let states = plans.iter().map(|_| State::Down { until }).collect();
        Cluster {
            env,
            plans,
            states,
            log,
            events,
            inbox,
        }
    }

    fn rows(&self) -> Vec<NodeReady> {
        let row = |(plan, state): (&Plan, &State)| NodeReady {
            node: plan.id,
            address: plan.address.clone(),
            pid: match state {
                State::Running { pid, .. } => pid.as_raw_nonzero().get(),
                State::Down { .. } => 0,
            },
            data: plan.data.display().to_string(),
            http: plan.http.clone(),
            schemas: plan.schemas.clone(),
        };
        self.plans.iter().zip(&self.states).map(row).collect()
    }

    /// Keeps the nodes running until a signal stops them. Calls `ready` when all are ready for the first time.
    async fn supervise(
        &mut self,
        mut signals: Signals,
        hangups: &Hangups,
        ready: impl Fn(&Cluster) -> Result<()>,
    ) -> Result<Exit> {
        let clock = *self.env.clock();
        let mut was_ready = false;
        let mut asked = signal(SignalKind::user_defined1()).context("cannot listen for signals")?;
        let events = self.events.clone();
        tokio::spawn(async move {
            while asked.recv().await.is_some() && events.send(Event::RecordingWanted).is_ok() {}
        });
        loop {
            self.start_due()?;
            self.reload_due();
            let next = self.states.iter().filter_map(|state| match state {
                State::Down { until } => Some(*until),
                State::Running { .. } => None,
            });
            let next = next.min();
            let pause = async {
                match next {
                    Some(at) => clock.sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            match race3(signals.next(), self.inbox.recv(), pause).await {
                Either3::First(signal) if hangups.is_reload(signal) => {
                    self.plans.iter_mut().for_each(|it| it.is_reload_due = true);
                }
                Either3::First(_) => return Ok(Exit::Ok),
                Either3::Second(Some(Event::Ready {
                    index,
                    http,
                    schemas,
                })) => {
                    (self.plans[index].http, self.plans[index].schemas) = (http, schemas);
                    if let State::Running { is_ready, .. } = &mut self.states[index] {
                        *is_ready = true;
                    }
                    let is_ready =
                        |state: &State| matches!(state, State::Running { is_ready: true, .. });
                    if was_ready {
                        let NodeReady { node, pid, .. } = self.rows()[index];
                        tell!("node {node} is ready again, as process {pid}");
                    } else if self.states.iter().all(is_ready) {
                        was_ready = true;
                        ready(self)?;
                    }
                }
                Either3::Second(Some(Event::Ended(index, status))) => {
                    let id = self.plans[index].id;
                    let how = match status {
                        Ok(status) => status.to_string(),
                        Err(error) => error.to_string(),
                    };
                    let until = clock.mono().after(PAUSE);
                    self.states[index] = State::Down { until };
                    if !was_ready {
                        let text =
                            format!("node {id} has ended before the cluster was ready ({how})");
                        let next = "its log above says why";
                        return Err(Failure::new(Exit::Failed, text).next(next).into());
                    }
                    tell!(
                        "node {id} has ended ({how}): it starts again in {} s",
                        PAUSE.as_secs()
                    );
                }
                Either3::Second(Some(Event::RecordingWanted)) => self.ask_for_recordings(),
                Either3::Second(None) | Either3::Third(()) => {}
            }
        }
    }

    /// A node that is still starting would end at this signal.
    fn ask_for_recordings(&self) {
        for state in &self.states {
            if let State::Running {
                pid,
                is_ready: true,
            } = state
            {
                let _ = kill_process(*pid, Signal::USR1);
            }
        }
    }

    fn reload_due(&mut self) {
        for (plan, state) in self.plans.iter_mut().zip(&self.states) {
            if let State::Running {
                pid,
                is_ready: true,
            } = state
                && std::mem::take(&mut plan.is_reload_due)
            {
                // It may have ended just now.
                let _ = kill_process(*pid, Signal::HUP);
            }
        }
    }

    fn start_due(&mut self) -> Result<()> {
        let now = self.env.clock().mono();
        for index in 0..self.plans.len() {
            if matches!(self.states[index], State::Down { until } if until <= now) {
                let child = self.start(index)?;
                let pid = i32::try_from(child.id()).ok().and_then(Pid::from_raw);
                let pid = pid.context("a process has an id")?;
                self.states[index] = State::Running {
                    pid,
                    is_ready: false,
                };
                self.watch(index, child);
            }
        }
        Ok(())
    }

    fn start(&self, index: usize) -> Result<Child> {
        let program = std::env::current_exe().context("cannot find this program")?;
        let is_json = self
            .log
            .iter()
            .any(|(name, value)| *name == "OTTLA_LOG_FORMAT" && value == "json");
        let mut command = Command::new(program);
        command
            .args(&self.plans[index].args)
            .envs(self.log.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            // Lines with a prefix would not be JSON.
            .stderr(if is_json {
                Stdio::inherit()
            } else {
                Stdio::piped()
            });
        // Ctrl-C reaches only this process, which then stops the nodes.
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        command.spawn().context("cannot start a node")
    }

    /// Reports what happens to a node.
    fn watch(&self, index: usize, mut child: Child) {
        let (events, id) = (self.events.clone(), self.plans[index].id);
        if let Some(log) = child.stderr.take() {
            std::thread::spawn(move || copy_log(id, log));
        }
        std::thread::spawn(move || {
            let mut out = BufReader::new(child.stdout.take().expect("it is a pipe"));
            let mut line = String::new();
            // A node prints one line, when it is ready. The supervisor may have gone.
            if out.read_line(&mut line).is_ok_and(|bytes| bytes > 0) {
                let ready: serde_json::Value = serde_json::from_str(&line).unwrap_or_default();
                let [http, schemas] =
                    ["http", "schemas"].map(|it| ready[it].as_str().map(str::to_owned));
                let _ = events.send(Event::Ready {
                    index,
                    http,
                    schemas,
                });
            }
            let _ = events.send(Event::Ended(index, child.wait()));
        });
    }

    /// Stops all nodes and waits until they have ended.
    async fn stop(&mut self) {
        let deadline = self
            .env
            .clock()
            .mono()
            .after_ms(super::STOP_TIMEOUT_MS + 5_000);
        self.signal(Signal::TERM);
        while self
            .states
            .iter()
            .any(|state| matches!(state, State::Running { .. }))
        {
            let late = self.env.clock().sleep_until(deadline);
            match env::race(self.inbox.recv(), late).await {
                env::Either::First(Some(Event::Ended(index, _))) => {
                    self.states[index] = State::Down { until: deadline };
                }
                env::Either::First(_) => {}
                env::Either::Second(()) => return self.signal(Signal::KILL),
            }
        }
    }

    fn signal(&self, signal: Signal) {
        for state in &self.states {
            if let State::Running { pid, .. } = state {
                // It may have ended just now.
                let _ = kill_process(*pid, signal);
            }
        }
    }
}

/// Copies the log lines of a node to stderr.
fn copy_log(id: u16, log: impl Read) {
    for line in BufReader::new(log).lines().map_while(Result::ok) {
        tell!("node {id}: {line}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_a_port() {
        let at = |first: &str, count| {
            let chosen = addresses(first, count).map_err(|error| error.to_string());
            chosen.map(|(addresses, _)| addresses)
        };
        assert_eq!(
            at("localhost:9092", 3).unwrap(),
            ["localhost:9092", "localhost:9093", "localhost:9094"]
        );
        assert!(
            at("localhost:65534", 3)
                .unwrap_err()
                .contains("there are not 3 ports")
        );
        let free = at("localhost:0", 3).unwrap();
        assert_eq!(
            free.iter().collect::<std::collections::BTreeSet<_>>().len(),
            3,
            "{free:?}"
        );
    }
}
