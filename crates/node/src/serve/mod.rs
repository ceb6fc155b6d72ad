//! `ottla serve`

pub mod args;
pub mod configure;
mod flight;
mod mark;
mod nodes;
mod peers_mark;
mod ports;
mod shutdown;
mod start_error;

use std::io::Write;
use std::sync::Arc;
use std::time::{Duration, Instant};

use admin::exit::{self, Exit, Failure};
use admin::output::{self, Output, rows};
use admin::progress::bytes;
use anyhow::{Context as _, Result};
use broker::config::address;
use broker_tokio::Monitor;
use env::{Either, Either3, Env as _, race, race3};
use env_tokio::{Runtime, RuntimeOptions, Signal, Signals, Workers};
use futures_util::future::BoxFuture;
use storage::StorageError;

use self::configure::{Checked, Reloader};
use self::flight::Flight;
use super::format::credentials;
use crate::http_port::Http;
use crate::links::ClientFiles;
use crate::logging;
use crate::schemas::{STOP_GRACE, Schemas};
use crate::serve::args::Serve;
use crate::settings::machine::Machine;
use crate::settings::security;
use crate::traces::Exporter;

pub use nodes::ClusterReady;

/// How long a stopping node may take to close its logs. Each needs about ten syncs. Our packages wait for 120 s.
const STOP_TIMEOUT_MS: i64 = 100_000;
/// A panic in these ends only a connection. Partitions and the controller cannot do without the other tasks.
const DISPENSABLE_TASKS: &[&str] = &["connection", http::TASK];

/// `log` has the variables for the logs of further processes. `background` runs on the node's runtime.
pub fn run(
    args: &Serve,
    output: Output,
    log: &[(&'static str, String)],
    background: BoxFuture<'static, ()>,
) -> Result<Exit> {
    security::keep_new_files_private();
    if let Some(count) = args.nodes {
        return nodes::run(args, count, output, log);
    }
    admin::stderr::use_a_queue()?;
    if args.with_parent {
        env_tokio::os::stop_with_parent().context("cannot follow the parent")?;
    }
    let started = Instant::now();
    let given = args.sources.given(&configure::options(args))?;
    let settings = given.completed()?;
    if args.join.is_some()
        && settings
            .get("node.id")
            .or(settings.get("broker.id"))
            .is_none()
    {
        let next = "add `--node-id N`, with a number that `ottla cluster nodes` does not list";
        return Err(Failure::usage("a node that joins needs an id of its own")
            .next(next)
            .into());
    }
    logging::follow(&settings).map_err(exit::configuration)?;
    admin::process::claim_descriptors();
    let Checked {
        mut config,
        http_port,
        http_access,
        console,
        schemas,
        sockets,
        traces,
    } = configure::check(&settings, args.lenient, args.with_parent)?;
    http_port.warn_of_exposure(&config);
    let mut reloader = Reloader::new(args, &given, &config);
    let mark = mark::Mark::of(&settings, &config);
    mark.as_ref().map(mark::Mark::check).transpose()?;
    if config.log_dir.join("node-1/meta.properties").exists() {
        let text = format!("{} has the data of several nodes", config.log_dir.display());
        return Err(Failure::new(Exit::Precondition, text)
            .next("add `--nodes N`")
            .into());
    }
    if args.join.is_some()
        && config.cluster.roles != broker::Roles::Broker
        && !config.log_dir.join("meta.properties").exists()
    {
        tracing::warn!(
            target: "ottla::commands::serve",
            event = "two_voters",
            "this node becomes a voter, and more than half of the voters must run (of two: both); before you stop it \
             for good, run `ottla cluster remove {}`",
            config.node_id
        );
    }
    tracing::info!(
        target: "ottla::commands::serve",
        "at most {} connections and {} of waiting requests",
        config.limits.open_files.connections,
        bytes(config.limits.queued_request_bytes_max as u64)
    );
    if cfg!(debug_assertions) {
        tracing::info!(
            target: "ottla::commands::serve",
            "this build is not optimised, so it is several times slower: for real loads, install a package, or build \
             with `cargo install --locked --path crates/server`"
        );
    }
    let options = RuntimeOptions {
        workers: Workers::Count(config.shards),
        sockets,
        disk: crate::settings::node_config::disk_options(&config, Machine::this()),
        ..RuntimeOptions::default()
    };
    let runtime = Runtime::new(&options).context("cannot start the runtime")?;
    for (user, password) in &settings.first_users {
        let first_users = &mut config.security.secrets.first_users;
        first_users.extend(credentials(runtime.env(), user, password));
    }
    let exporter = traces.map(|it| Exporter::start(it, config.node_id));
    let exporter = exporter.transpose()?;
    let link_files = Arc::new(ClientFiles::new(&settings, args.sources.file()));
    let listeners = config.listeners.clone();
    let data = config.log_dir.clone();
    let flight = Flight::new(runtime.env(), &config);
    let end = runtime.block_on(async {
        let mut signals = Signals::listen().context("cannot listen for signals")?;
        flight.listen().context("cannot listen for signals")?;
        tokio::spawn(background);
        let panicked = runtime.env().spawner().panicked(DISPENSABLE_TASKS);
        let (schemas, schemas_listener) = match schemas {
            Some(config) => Some(Schemas::bind(config).await?).unzip(),
            None => (None, None),
        };
        let http = Http::start(runtime.env(), &http_port, http_access, console, schemas.clone()).await?;
        let addresses = listeners.iter().map(|it| (it.host.clone(), it.port));
        ports::try_if_new(runtime.env(), &data, addresses).await?;
        std::fs::create_dir_all(&data)
            .map_err(StorageError::io(&data))
            .map_err(|error| Failure::storage("cannot create the data directory", error))?;
        let process = broker::program::Process {
            has_file: true,
            peers_mark: peers_mark::path(&data),
            log_levels: logging::levels(),
            schemas: schemas.clone().map(|it| it as _),
            links: Some(Arc::new(link::Runner::new(runtime.env(), link_files))),
            reload_store: Some(|path| pki::reload_store(path).map_err(|it| format!("{it:#}"))),
        };
        let mut watched = None;
        let follow = |monitor: Arc<dyn Monitor>| {
            mark.iter().for_each(mark::Mark::store);
            let monitor = watched.insert(monitor);
            flight.follow(monitor.flight_recorder());
            if let Some(exporter) = &exporter {
                exporter.follow(&**monitor);
            }
            if let Some(http) = &http {
                http.show(monitor.clone());
            }
        };
        let starting = broker_tokio::start(runtime.env().clone(), config, process, Box::new(follow));
        // A node waits here until a majority of the voters runs.
        let node = match race(starting, reloader.until_stopped(&mut signals, None)).await {
            Either::First(node) => node.map_err(start_error::failure)?,
            Either::Second(signal) => {
                tracing::info!(target: "ottla::commands::serve", ?signal, "stopping before the node was ready");
                return Ok(Exit::Ok);
            }
        };
        let schemas_server = match (&schemas, schemas_listener, &watched) {
            (Some(schemas), Some(listener), Some(monitor)) => {
                Some(schemas.serve(listener, monitor.clone())?)
            }
            _ => None,
        };
        let addresses: Vec<String> = listeners
            .iter()
            .zip(node.ports())
            .map(|(listener, port)| address(&listener.host, *port))
            .collect();
        let advertised: Vec<Option<String>> = listeners
            .iter()
            .map(|listener| {
                listener
                    .advertised
                    .as_ref()
                    .map(|(host, port)| address(host, *port))
            })
            .collect();
        // A single node serves each partition as soon as its log is open, but is ready only with all of them.
        let announced = async {
            if let Some(monitor) = &watched {
                let _ = monitor.are_logs_open().wait_for(|it| *it).await;
            }
        let printed = print_ready(
            output,
            &Ready {
                event: "ready".to_owned(),
                listeners: addresses,
                advertised,
                http: http.as_ref().map(|http| http.address.to_string()),
                schemas: schemas.as_ref().map(|it| it.url.clone()),
                cluster_id: node.cluster_id().to_string(),
                data: data.display().to_string(),
                took_ms: output::millis(started.elapsed()),
            },
        );
        match printed {
            // A node does not need anybody who reads its output.
            Err(error) if exit::of(&error).is_none() => {}
            Err(error) => return error,
            Ok(()) => {}
        }
            std::future::pending().await
        };
        let stopped = async {
            let mut next_signal = async || reloader.until_stopped(&mut signals, Some(&*node)).await;
            let signal = next_signal().await;
            if let (Signal::Terminate, Some(monitor)) = (signal, &watched) {
                // A supervisor may repeat SIGTERM.
                let interrupted = async { while next_signal().await == Signal::Terminate {} };
                race(shutdown::wait_for_others(&**monitor), interrupted).await;
            }
            signal
        };
        let ended = match race(announced, race3(stopped, node.failed(), panicked)).await {
            Either::First(error) => return Err(error),
            Either::Second(ended) => ended,
        };
        let exit = match ended {
            Either3::First(signal) => {
                tracing::info!(target: "ottla::commands::serve", ?signal, "stopping");
                Exit::Ok
            }
            Either3::Second(error) => {
                tracing::error!(target: "ottla::commands::serve", event = "node_failed", %error, "the node cannot go on");
                Exit::Failed
            }
            // A clean stop would write down a state that may be wrong.
            Either3::Third(task) => {
                return Err(Failure::new(
                    Exit::Failed,
                    format!("the node stopped because its task `{task}` panicked"),
                )
                .next(
                    "start it again: it recovers all acknowledged records; please report the panic",
                )
                .into());
            }
        };
        if let Some(http) = &http {
            http.set_stopping();
        }
        if let Some(server) = schemas_server {
            server.stop(STOP_GRACE).await;
        }
        node.stop(STOP_TIMEOUT_MS).await;
        Ok(exit)
    });
    runtime.shutdown(Duration::from_secs(5));
    flight.write_at_end(!matches!(end, Ok(Exit::Ok)));
    end
}

rows! {
    /// A node that accepts requests.
    struct Ready {
        /// Always `ready`.
        event: String,
        /// Address of each listener.
        listeners: Vec<String>,
        /// Advertised address of each listener; null if clients are given the address that they connected to.
        advertised: Vec<Option<String>>,
        /// Address of the console, the metrics and the probes; null if the node has none.
        http: Option<String>,
        /// Id of the cluster.
        cluster_id: String,
        /// Data directory.
        data: String,
        /// Start-up time in milliseconds.
        took_ms: f64,
        /// URL of the schema registry; null if the node has none.
        schemas: Option<String>,
    }
}

fn print_ready(output: Output, ready: &Ready) -> Result<()> {
    let mut out = std::io::stdout().lock();
    match output {
        Output::Json | Output::Jsonl | Output::Yaml => output::item(&mut out, output, ready)?,
        Output::Table | Output::Wide | Output::Help => {
            let listeners = ready.listeners.iter().zip(&ready.advertised);
            let listeners = listeners.map(|(address, advertised)| match advertised {
                Some(advertised) => format!("{address} (advertised as {advertised})"),
                None => address.clone(),
            });
            let console = ready
                .http
                .as_ref()
                .map(|at| format!(", console on http://{at}"));
            let schemas = ready
                .schemas
                .as_ref()
                .map(|url| format!(", schemas on {url}"));
            writeln!(
                out,
                "ready: listening on {}{}{}, cluster {}, data in {}, after {:.0} ms",
                listeners.collect::<Vec<_>>().join(", "),
                console.unwrap_or_default(),
                schemas.unwrap_or_default(),
                ready.cluster_id,
                ready.data,
                ready.took_ms
            )?;
        }
    }
    out.flush()?;
    Ok(())
}
