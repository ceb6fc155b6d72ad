//! Checks the configuration of a node: at its start, for `ottla config lint`, and again at SIGHUP.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::sync::atomic::{AtomicBool, Ordering};

use admin::address::is_loopback;
use admin::exit;
use anyhow::Result;
use broker::BrokerConfig;
use broker_tokio::Node;
use console::ConsoleConfig;
use env_tokio::{Signal, Signals, SocketBuffers};
use metadata::configs::resolve::family;
use metadata::configs::{self, AGREED_KEYS, Scope, Status, Update};

use crate::http_port::{Access, Port};
use crate::logging::{self, LEVEL_KEY};
use crate::schemas::{self, SchemasConfig};
use crate::serve::args::Serve;
use crate::settings::cluster::{AUTO_JOIN, BOOTSTRAP_SERVERS};
use crate::settings::machine::Machine;
use crate::settings::{Settings, bucket, is_stray, node_config, security, zookeeper};
use crate::traces::TracesConfig;

/// Whether the last reload of this process has failed.
pub(crate) static HAS_RELOAD_FAILED: AtomicBool = AtomicBool::new(false);

pub struct Checked {
    pub config: BrokerConfig,
    pub http_port: Port,
    pub http_access: Access,
    pub console: Option<ConsoleConfig>,
    pub schemas: Option<SchemasConfig>,
    pub sockets: SocketBuffers,
    pub traces: Option<TracesConfig>,
}

/// The settings that options of `ottla serve` stand for.
pub(super) fn options(args: &Serve) -> [(&'static str, Option<String>); 6] {
    let (listen, data) = (args.listen.as_ref(), args.data.as_ref());
    [
        ("listeners", listen.map(|at| format!("PLAINTEXT://{at}"))),
        ("log.dirs", data.map(|dir| dir.display().to_string())),
        ("node.id", args.node_id.map(|id| id.to_string())),
        (schemas::config::KEY, args.schemas.clone()),
        (BOOTSTRAP_SERVERS, args.join.clone()),
        (AUTO_JOIN, args.join.as_ref().map(|_| "true".to_owned())),
    ]
}

/// Makes every check that needs no port and no data, and logs the warnings. `has_siblings` is for `--nodes`.
pub fn check(settings: &Settings, lenient: bool, has_siblings: bool) -> Result<Checked> {
    for warning in settings.check(lenient).map_err(exit::configuration)? {
        tracing::warn!(target: "ottla::commands::serve::configure", event = "config_warning", "{warning}");
    }
    let check = || {
        logging::filter_of(settings)?;
        let machine = Machine::this();
        let mut config = node_config::broker_config(settings, machine.cores, machine)?;
        zookeeper::check(settings, &config)?;
        config.objects = bucket::open(settings)?;
        let schemas = security::configure(settings, &mut config)?;
        for listener in &config.listeners {
            if let Some((host, _)) = &listener.advertised
                && host == "localhost"
                && !is_loopback(&listener.host)
            {
                tracing::warn!(
                    target: "ottla::commands::serve::configure",
                    event = "config_warning",
                    "clients on other machines cannot connect, because this listener is advertised as `localhost`: \
                     change {} in advertised.listeners",
                    listener.name
                );
            }
        }
        // The nodes of `--nodes` count their HTTP ports up, as their other ports.
        let place = u16::try_from(config.node_id.0 - 1).ok();
        let place = place.filter(|_| has_siblings).unwrap_or(0);
        Ok(Checked {
            http_port: Port::of(settings, &config, place)?,
            http_access: Access::of(&pki::Properties::new(settings.effective()), &config)?,
            console: ConsoleConfig::of(
                settings.effective(),
                &config,
                security::securing_lines(&config),
            )?,
            schemas: schemas.map(|it| it.moved_by(place)).transpose()?,
            sockets: node_config::socket_buffers(settings)?,
            traces: TracesConfig::from_environment(),
            config,
        })
    };
    check().map_err(|error| exit::configuration(settings.locate(error)))
}

/// Tells the signals that reload the configuration from those that stop the node.
pub(super) struct Hangups {
    has_file: bool,
    had_terminal: bool,
}

impl Hangups {
    pub fn new(args: &Serve) -> Hangups {
        Hangups {
            has_file: args.sources.has_file(),
            had_terminal: std::io::stderr().is_terminal(),
        }
    }

    pub fn is_reload(&self, signal: Signal) -> bool {
        // A terminal that is closed sends SIGHUP, too.
        let has_lost_terminal = self.had_terminal && !std::io::stderr().is_terminal();
        signal == Signal::Hangup && self.has_file && !has_lost_terminal
    }
}

pub(super) struct Reloader<'a> {
    args: &'a Serve,
    /// The settings that are in effect, as they were given.
    running: BTreeMap<String, String>,
    /// The same as the broker has them: with defaults, and without secrets.
    static_configs: BTreeMap<String, String>,
    hangups: Hangups,
    is_due: bool,
}

impl<'a> Reloader<'a> {
    pub fn new(args: &'a Serve, given: &Settings, config: &BrokerConfig) -> Reloader<'a> {
        Reloader {
            args,
            running: given.effective(),
            static_configs: config.static_configs.clone(),
            hangups: Hangups::new(args),
            is_due: false,
        }
    }

    /// Waits for a signal that stops the node. A node that is still starting is reloaded by the next call.
    pub async fn until_stopped(
        &mut self,
        signals: &mut Signals,
        node: Option<&dyn Node>,
    ) -> Signal {
        loop {
            if let Some(node) = node
                && std::mem::take(&mut self.is_due)
                && let Err(error) = self.reload(node).await
            {
                HAS_RELOAD_FAILED.store(true, Ordering::Relaxed);
                let error = format!("{error:#}")
                    .replace("\n  ", " ")
                    .replace('\n', "; ");
                tracing::error!(
                    target: "ottla::commands::serve::configure",
                    event = "config_reload_failed",
                    "the configuration is not reloaded, and nothing has changed: {error}"
                );
            }
            let signal = signals.next().await;
            if !self.hangups.is_reload(signal) {
                return signal;
            }
            self.is_due = true;
        }
    }

    async fn reload(&mut self, node: &dyn Node) -> Result<()> {
        let args = self.args;
        // The file is read once: it may be rewritten during the check.
        let settings = args.sources.given(&options(args))?;
        check(&settings.completed()?, args.lenient, args.with_parent)?;
        let wanted = settings.effective();
        logging::follow(&settings)?;
        let keys: BTreeSet<String> = wanted.keys().chain(self.running.keys()).cloned().collect();
        let mut changed = Vec::new();
        for key in keys {
            let (old, new) = (self.running.get(&key), wanted.get(&key));
            if old == new || new.or(old).is_some_and(|value| is_stray(&key, value)) {
                continue;
            }
            // A restart would not give it an effect. The check above has said so.
            if configs::find(Scope::Broker, &key)
                .is_some_and(|it| matches!(it.status, Status::NoEffect(_)))
            {
                continue;
            }
            if !is_reloadable(&key) {
                let or_now = match is_agreed(&key) {
                    true => "; `ottla config set --all-brokers` changes it now",
                    false => "",
                };
                // The values can be secrets.
                tracing::warn!(
                    target: "ottla::commands::serve::configure",
                    event = "config_needs_restart",
                    key,
                    "the new value counts after a restart{or_now}"
                );
                continue;
            }
            for values in [&mut self.running, &mut self.static_configs] {
                match new {
                    Some(value) => values.insert(key.clone(), value.clone()),
                    None => values.remove(&key),
                };
            }
            changed.push(key);
        }
        if !changed.is_empty() {
            node.reconfigure(self.static_configs.clone()).await;
        }
        HAS_RELOAD_FAILED.store(false, Ordering::Relaxed);
        let changed = changed.join(",");
        tracing::info!(
            target: "ottla::commands::serve::configure",
            event = "config_reloaded",
            changed,
            "the configuration is reloaded"
        );
        Ok(())
    }
}

/// Keys that can be changed at runtime, except those on which the controller and the leaders must agree.
pub fn is_reloadable(key: &str) -> bool {
    // `log.retention.hours` is another name of `log.retention.ms`.
    let name = family(key).first().map_or(key, |(name, _)| name);
    let is_dynamic = configs::find(Scope::Broker, name)
        .is_some_and(|it| it.update != Update::ReadOnly && it.status == Status::Implemented);
    // The node has turned the file's limits of connections into `broker::Limits`.
    key == LEVEL_KEY || (is_dynamic && !is_agreed(key) && !key.starts_with("max.connection"))
}

fn is_agreed(key: &str) -> bool {
    // With the value 1, this key changes `ottla.durability`.
    AGREED_KEYS.contains(&key) || key == "log.flush.interval.messages"
}
