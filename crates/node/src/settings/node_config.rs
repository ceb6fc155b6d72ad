//! Turns settings into the configuration of the broker.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use broker::config::JOURNAL_DIR;
use broker::{BrokerConfig, Limits, ListenerConfig};
use env::OpenMode;
use env_tokio::{DiskOptions, SocketBuffers};
use security::quota::Rate;
use types::{BrokerId, ClusterId, Uuid};

use super::machine::{self, Machine};
use super::{Origin, Settings, cluster};

/// Keys that Kafka does not have.
pub const OWN_KEYS: &[&str] = &["cluster.id"];

/// Keys whose default in `ottla serve` is not Kafka's.
const OWN_DEFAULTS: &[&str] = &[
    "listeners",
    "log.cleaner.dedupe.buffer.size",
    "log.dirs",
    "max.connections",
    "ottla.client.state.bytes",
    "ottla.disk.journal.max.bytes",
    "ottla.disk.threads",
    "ottla.log.cache.bytes",
    "queued.max.request.bytes",
    RECEIVE_BUFFER,
    SEND_BUFFER,
];
const RECEIVE_BUFFER: &str = "socket.receive.buffer.bytes";
const SEND_BUFFER: &str = "socket.send.buffer.bytes";
const DEFAULT_LISTENERS: &str = "PLAINTEXT://localhost:9092";
pub(super) const DEFAULT_DIR: &str = "data";
const METADATA_DIR: &str = "metadata.log.dir";

/// The broker's configuration. To serve, it also needs [`super::security::configure`].
///
/// # Errors
/// A value cannot be used. The message names the key and what to write instead.
pub fn broker_config(settings: &Settings, cores: usize, machine: Machine) -> Result<BrokerConfig> {
    let node_id = node_id(settings)?;
    let cluster_id = match settings.get("cluster.id") {
        None => None,
        Some(text) => Some(
            text.trim()
                .parse::<ClusterId>()
                .with_context(|| format!("cluster.id={text}"))?,
        ),
    };
    let listeners = listeners(settings)?;
    let cluster = cluster::config(settings, node_id, &listeners)?;
    let mut static_configs = settings.effective();
    // They become part of the image, which a failed assertion prints.
    for (key, value) in &mut static_configs {
        if super::security::is_secret(key) {
            "[hidden]".clone_into(value);
        }
    }
    for key in OWN_DEFAULTS {
        if let Some((value, _)) = own_default(key, settings, machine) {
            static_configs.insert((*key).to_owned(), value);
        }
    }
    if let Some(dir) = journal_dir(settings)? {
        static_configs.insert(JOURNAL_DIR.to_owned(), dir.display().to_string());
    } else {
        static_configs.remove(JOURNAL_DIR);
    }
    let image = metadata::Image::new(Uuid::ZERO).on_node(node_id, static_configs.clone());
    let broker = image.broker_config();
    let positive = |number: i32| usize::try_from(number).unwrap_or(0);
    let connections_max = positive(broker.max_connections);
    let open_files = machine.open_files(connections_max);
    if open_files.connections < connections_max {
        tracing::warn!(
            target: "ottla::settings::node",
            event = "config_warning",
            "max.connections={connections_max} is too high: only {} connections are accepted, because the process may have \
             {} files open and logs need half of them; raise that limit (`ulimit -Hn`) or lower max.connections",
            open_files.connections,
            machine.descriptors.unwrap_or(u64::MAX),
        );
        let served = open_files.connections.to_string();
        static_configs.insert("max.connections".to_owned(), served);
    }
    Ok(BrokerConfig {
        node_id,
        cluster,
        rack: settings.get("broker.rack").map(str::to_owned),
        listeners,
        cluster_id,
        log_dir: log_dir(settings)?,
        features: metadata::features::SUPPORTED,
        observer: None,
        more_log_dirs: log_dirs(settings)?.split_off(1),
        objects: None,
        security: broker::SecurityConfig::default(),
        open_mode: match settings.get("ottla.disk.direct") {
            Some(text) if text.eq_ignore_ascii_case("false") => OpenMode::Buffered,
            _ => OpenMode::Direct,
        },
        shards: cores.max(1),
        limits: Limits {
            request_bytes_max: positive(broker.socket_request_max_bytes),
            queued_request_bytes_max: broker
                .queued_max_request_bytes
                .and_then(|bytes| usize::try_from(bytes).ok())
                .unwrap_or(Limits::default().queued_request_bytes_max),
            open_files,
            connections_per_ip_max: positive(broker.max_connections_per_ip),
            connections_per_ip_overrides: connections_per_ip_overrides(settings)?,
            connection_rate_max: connection_rate_max(settings)?,
            connection_idle_ms_max: broker.connections_max_idle_ms,
            fetch_bytes_max: positive(broker.fetch_max_bytes),
            fetch_sessions_max: positive(broker.max_incremental_fetch_session_cache_slots),
            decompressed_bytes_max: positive(broker.max_decompressed_message_bytes),
            journal_bytes: u64::try_from(broker.disk_journal_bytes).unwrap_or(0),
            journal_bytes_max: u64::try_from(broker.disk_journal_max_bytes).unwrap_or(0),
            disk_reserve_bytes: u64::try_from(broker.disk_reserve_bytes).unwrap_or(0),
            loaded_state_bytes_max: machine.loaded_state_bytes_max(),
            recovery_bytes: machine.recovery_bytes(),
            ..Limits::default()
        },
        static_configs,
    })
}

/// The default of a key that is not set, if `ottla serve` has another one than Kafka, and a note on where it comes from.
pub fn own_default(key: &str, settings: &Settings, machine: Machine) -> Option<(String, String)> {
    let is_set = match (key, settings.get(key)) {
        ("log.dirs", _) => given_log_dirs(settings).is_some(),
        // Kafka's way to write "no limit".
        ("queued.max.request.bytes", Some(value)) => value.trim() != "-1",
        (_, value) => value.is_some(),
    };
    if is_set {
        return None;
    }
    let fixed = |value: &str| Some((value.to_owned(), "default".to_owned()));
    match key {
        "listeners" => fixed(&default_listeners(settings)),
        "log.dirs" => fixed(DEFAULT_DIR),
        RECEIVE_BUFFER | SEND_BUFFER => fixed("-1"),
        // A start after a crash reads the journals of all directories twice, the second time from the page cache.
        "ottla.disk.journal.max.bytes" => {
            let share = machine.memory? / 4 / log_dirs(settings).ok()?.len() as u64;
            let how =
                "default: a quarter of the memory for all log directories, at most 1 GiB each";
            (share < 1 << 30).then(|| (share.to_string(), how.to_owned()))
        }
        key => machine::default_of(key, machine).map(|(value, how)| (value.to_string(), how)),
    }
}

pub(crate) fn disk_options(config: &BrokerConfig, machine: Machine) -> DiskOptions {
    let image =
        metadata::Image::new(Uuid::ZERO).on_node(config.node_id, config.static_configs.clone());
    let threads = usize::try_from(image.broker_config().disk_threads).unwrap_or(1);
    let usual = DiskOptions::default();
    DiskOptions {
        threads_max: threads,
        separate_dirs: [
            config.more_log_dirs.clone(),
            Vec::from_iter(config.journal_dir()),
        ]
        .concat(),
        // A write to the page cache can hang with its disk. A shard must go on serving the other disks.
        inline_write_bytes_max: match config.more_log_dirs.is_empty() {
            true => usual.inline_write_bytes_max,
            false => 0,
        },
        // A sync waits for the megabytes of all running reads.
        read_threads_max: threads.min((2 * config.shards).max(4)),
        sync_threads_max: 2 * threads,
        buffers_kept_bytes_max: machine.scaled(usual.buffers_kept_bytes_max),
        huge_pages_bytes_max: machine.scaled(usual.huge_pages_bytes_max),
        ..usual
    }
}

pub(crate) fn socket_buffers(settings: &Settings) -> Result<SocketBuffers> {
    let size = |key: &str| match settings.get(key).map(str::trim) {
        None | Some("-1") => Ok(None),
        Some(text) => match text.parse() {
            Ok(bytes @ 1..) => Ok(Some(bytes)),
            _ => bail!("{key}={text}: write a size in bytes, or -1 for an automatic size"),
        },
    };
    Ok(SocketBuffers {
        send_bytes: size(SEND_BUFFER)?,
        receive_bytes: size(RECEIVE_BUFFER)?,
    })
}

/// The first of `log.dirs`.
pub(super) fn log_dir(settings: &Settings) -> Result<PathBuf> {
    Ok(log_dirs(settings)?.remove(0))
}

/// At least one.
pub fn log_dirs(settings: &Settings) -> Result<Vec<PathBuf>> {
    let text = given_log_dirs(settings).unwrap_or(DEFAULT_DIR);
    let mut dirs: Vec<PathBuf> = Vec::new();
    for entry in text.split(',').map(str::trim) {
        if entry.is_empty() {
            bail!("log.dirs has an empty entry: write the path of a directory");
        }
        let dir = std::path::absolute(entry).with_context(|| format!("log.dirs={text}"))?;
        if dirs.iter().any(|other| overlap(&dir, other)) {
            bail!("log.dirs={text}: {entry} overlaps another entry; name separate directories");
        }
        dirs.push(dir);
    }
    Ok(dirs)
}

/// The directory of the journals, if they have a disk of their own.
///
/// # Errors
/// It is not one directory beside those of `log.dirs`.
pub fn journal_dir(settings: &Settings) -> Result<Option<PathBuf>> {
    let text = settings.get(JOURNAL_DIR).unwrap_or_default().trim();
    if text.is_empty() {
        return Ok(None);
    }
    if text.contains(',') {
        bail!("{JOURNAL_DIR}={text}: name one directory, which takes the journals of all log.dirs");
    }
    let dir = std::path::absolute(text).with_context(|| format!("{JOURNAL_DIR}={text}"))?;
    if log_dirs(settings)?.iter().any(|it| overlap(it, &dir)) {
        bail!(
            "{JOURNAL_DIR}={text} overlaps log.dirs: name a directory on another disk, or remove the setting"
        );
    }
    Ok(Some(dir))
}

fn overlap(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

fn given_log_dirs(settings: &Settings) -> Option<&str> {
    let for_logs = settings.get("log.dirs").or(settings.get("log.dir"));
    let for_metadata = settings.get(METADATA_DIR).filter(|it| !it.is_empty());
    // A controller has no other logs.
    let is_controller = settings.get("process.roles") == Some("controller");
    match is_controller && settings.origin("log.dirs") != Some(&Origin::CommandLine) {
        true => for_metadata.or(for_logs),
        false => for_logs.or(for_metadata),
    }
}

/// Warnings about values that other keys leave without effect.
pub(super) fn ignored_values(settings: &Settings) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(dir) = settings.get(METADATA_DIR).filter(|it| !it.is_empty())
        && let (Ok(wanted), Ok(first)) = (std::path::absolute(dir), log_dir(settings))
        && wanted != first
    {
        warnings.push(format!(
            "{METADATA_DIR}={dir} has no effect: the metadata log lies in {}, the first of log.dirs",
            first.display()
        ));
    }
    let has_no_journal = settings.get("ottla.disk.journal.bytes").map(str::trim) == Some("0");
    if has_no_journal && journal_dir(settings).is_ok_and(|it| it.is_some()) {
        warnings.push(format!(
            "{JOURNAL_DIR} gets no journal, because ottla.disk.journal.bytes is 0"
        ));
    }
    let advertised = settings.get("advertised.listeners").map(parse_listeners);
    if let (Some(Ok(advertised)), Ok(listeners)) = (advertised, listeners(settings)) {
        let names = advertised.into_iter().map(|(name, ..)| name);
        let missing = names.filter(|name| listeners.iter().all(|it| it.name != *name));
        warnings.extend(missing.map(|name| {
            format!("advertised.listeners has {name}, but nobody can connect to it, because the node has no such listener: add {name} to listeners")
        }));
    }
    warnings
}

/// A voter listens where the others look for it.
fn default_listeners(settings: &Settings) -> String {
    let voters = cluster::voters(settings).unwrap_or_default();
    let own = node_id(settings).ok().and_then(|id| voters.get(&id));
    match own {
        Some((host, port)) => format!("PLAINTEXT://{}", broker::config::address(host, *port)),
        None => DEFAULT_LISTENERS.to_owned(),
    }
}

pub(super) fn node_id(settings: &Settings) -> Result<BrokerId> {
    let text = settings
        .get("node.id")
        .or(settings.get("broker.id"))
        .unwrap_or("1");
    let id = text.trim().parse().ok().filter(|id| *id >= 0);
    id.map(BrokerId)
        .with_context(|| format!("node.id={text}: write a number, 0 or higher"))
}

/// The listeners, those for clients first.
fn listeners(settings: &Settings) -> Result<Vec<ListenerConfig>> {
    let default = default_listeners(settings);
    let text = settings.get("listeners").unwrap_or(&default);
    let controller = cluster::controller_listener(settings);
    let advertised = settings
        .get("advertised.listeners")
        .map(parse_listeners)
        .transpose()
        .context("advertised.listeners")?;
    let mut out = Vec::new();
    for (name, host, port) in parse_listeners(text).context("listeners")? {
        super::security::protocol_of(settings, &name)?;
        let own = advertised.iter().flatten().find(|(n, _, _)| *n == name);
        let advertised = match own {
            // Kafka reads an empty host as the name of the machine.
            Some((_, host, port)) if host.is_empty() => Some((machine::host_name(), *port)),
            Some((_, host, _)) if admin::address::is_wildcard(host) => bail!(
                "advertised.listeners: nobody can connect to {host}; write a name or address of this machine"
            ),
            own => own.map(|(_, host, port)| (host.clone(), *port)),
        };
        out.push(ListenerConfig {
            advertised,
            name,
            host,
            port,
        });
    }
    out.sort_by_key(|listener| listener.name == controller);
    Ok(out)
}

/// `host:count,...`. A name stands for the addresses that it has now.
fn connections_per_ip_overrides(settings: &Settings) -> Result<BTreeMap<IpAddr, usize>> {
    const KEY: &str = "max.connections.per.ip.overrides";
    let mut overrides = BTreeMap::new();
    for item in cluster::list(settings, KEY) {
        let (host, count) = (item.rsplit_once(':'))
            .and_then(|(host, count)| Some((host, count.parse::<usize>().ok()?)))
            .filter(|(host, _)| !host.is_empty())
            .with_context(|| format!("{KEY}: `{item}` is not HOST:NUMBER"))?;
        match (host.trim_matches(['[', ']']), 0).to_socket_addrs() {
            Ok(found) => overrides.extend(found.map(|it| (it.ip().to_canonical(), count))),
            // DNS can be down, and must not keep the node down.
            Err(error) => tracing::warn!(
                target: "ottla::settings::node",
                event = "config_warning",
                "{KEY}: `{item}` has no effect until the next start, because the host has no address ({error}): write its address"
            ),
        }
    }
    Ok(overrides)
}

fn connection_rate_max(settings: &Settings) -> Result<Option<Rate>> {
    const KEY: &str = "max.connection.creation.rate";
    let rate = |text: &str| {
        text.trim()
            .parse()
            .ok()
            .and_then(Rate::new)
            .with_context(|| format!("{KEY}={text}: write a number above 0"))
    };
    settings.get(KEY).map(rate).transpose()
}

/// Parses `NAME://host:port,...`.
pub(super) fn parse_listeners(text: &str) -> Result<Vec<(String, String, u16)>> {
    text.split(',')
        .map(|one| {
            let one = one.trim();
            let parsed = one.split_once("://").and_then(|(name, address)| {
let (host, port) = admin::address::parse_address(address)?;
Some((name.to_uppercase(), host, port))
            });
            parsed.with_context(|| {
                format!(
                    "`{one}` is not a listener: write NAME://host:port, for example PLAINTEXT://0.0.0.0:9092"
                )
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        let pairs: Vec<_> = pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        Settings::gather(None, [], &pairs).unwrap()
    }

    fn broker_config(settings: &Settings, cores: usize) -> Result<BrokerConfig> {
        let machine = Machine {
            descriptors: Some(1000),
            memory: Some(1 << 30),
            cores,
        };
        super::broker_config(settings, cores, machine)
    }

    #[test]
    fn the_journals_get_one_directory_beside_the_logs() {
        let dir = |text| {
            let settings = settings(&[("log.dirs", "/a/data,/b/data"), (JOURNAL_DIR, text)]);
            broker_config(&settings, 2).map(|it| it.journal_dir())
        };
        assert_eq!(dir(" /a/journal ").unwrap(), Some("/a/journal".into()));
        assert_eq!(dir(" ").unwrap(), None);
        assert!(dir("journal").unwrap().is_some_and(|it| it.is_absolute()));
        for text in ["/b/data/", "/b/data/journal", "/a", "/c,/d"] {
            assert!(dir(text).unwrap_err().to_string().contains(JOURNAL_DIR));
        }
    }

    #[test]
    fn default_limits_follow_from_the_machine() {
        let config = broker_config(&settings(&[]), 2).unwrap();
        assert_eq!(config.limits.open_files.connections, 468);
        assert_eq!(config.limits.open_files.logs, 468);
        assert_eq!(config.limits.journal_bytes_max, 256 << 20);
        assert_eq!(config.limits.queued_request_bytes_max, 256 << 20);
        // DescribeConfigs shows these values.
        assert_eq!(config.static_configs["max.connections"], "468");
        assert_eq!(config.static_configs["listeners"], DEFAULT_LISTENERS);
        let unlimited = settings(&[("queued.max.request.bytes", "-1")]);
        assert_eq!(broker_config(&unlimited, 2).unwrap().limits, config.limits);
        let set = settings(&[
            ("max.connections", "7"),
            ("queued.max.request.bytes", "123456"),
        ]);
        let set = broker_config(&set, 2).unwrap();
        assert_eq!(set.limits.open_files.connections, 7);
        assert_eq!(set.limits.queued_request_bytes_max, 123_456);
    }

    #[test]
    fn a_small_machine_has_many_writes_under_way_and_few_reads() {
        let threads = |pairs, cores| {
            let disk = disk_options(
                &broker_config(&settings(pairs), cores).unwrap(),
                Machine::this(),
            );
            [
                disk.threads_max,
                disk.sync_threads_max,
                disk.read_threads_max,
            ]
        };
        assert_eq!(threads(&[], 1), [16, 32, 4]);
        assert_eq!(threads(&[], 16), [32, 64, 32]);
        assert_eq!(threads(&[("ottla.disk.threads", "2")], 16), [2, 4, 2]);
    }

    #[test]
    fn an_idle_time_of_minus_one_is_no_limit() {
        let config = broker_config(&settings(&[("connections.max.idle.ms", "-1")]), 2).unwrap();
        assert!(config.limits.connection_idle_ms_max > 365 * 24 * 3_600_000);
    }

    #[test]
    fn socket_buffers_are_automatic_unless_they_are_set() {
        let buffers = |pairs| socket_buffers(&settings(pairs));
        assert_eq!(buffers(&[]).unwrap(), SocketBuffers::default());
        let set = buffers(&[(SEND_BUFFER, "4096"), (RECEIVE_BUFFER, "-1")]).unwrap();
        assert_eq!((set.send_bytes, set.receive_bytes), (Some(4096), None));
        assert!(buffers(&[(SEND_BUFFER, "0")]).is_err());
    }

    #[test]
    fn connections_leave_open_files_for_logs() {
        let config = broker_config(&settings(&[("max.connections", "900")]), 2).unwrap();
        assert_eq!(config.limits.open_files.connections, 468);
        // DescribeConfigs shows the real limit.
        assert_eq!(config.static_configs["max.connections"], "468");
    }

    #[test]
    fn the_default_is_one_node_on_localhost() {
        let config = broker_config(&settings(&[]), 2).unwrap();
        assert_eq!(config.listeners[0].host, "localhost");
        assert_eq!(config.listeners[0].port, 9092);
        assert_eq!(config.listeners[0].advertised, None);
        assert_eq!(config.node_id, BrokerId(1));
    }

    #[test]
    fn a_founder_is_reachable_by_what_it_advertises_to_brokers() {
        let is_reachable = |pairs: &[_]| {
            broker_config(&settings(pairs), 2)
                .unwrap()
                .cluster
                .is_reachable
        };
        let everywhere = ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093");
        let advertised = |address| ("advertised.listeners", address);
        assert!(!is_reachable(&[]));
        assert!(is_reachable(&[everywhere]));
        assert!(is_reachable(&[
            everywhere,
            advertised("PLAINTEXT://one:9092")
        ]));
        assert!(!is_reachable(&[
            everywhere,
            advertised("PLAINTEXT://localhost:9092")
        ]));
    }

    #[test]
    fn kafkas_quickstart_configuration_works() {
        let config = broker_config(
            &settings(&[
                ("process.roles", "broker,controller"),
                ("node.id", "7"),
                ("controller.quorum.bootstrap.servers", "localhost:9093"),
                ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
                (
                    "advertised.listeners",
                    "PLAINTEXT://example.org:19092,CONTROLLER://x:1",
                ),
                ("controller.listener.names", "CONTROLLER"),
                (
                    "listener.security.protocol.map",
                    "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
                ),
            ]),
            1,
        )
        .unwrap();
        assert_eq!(config.controller_listener(), "CONTROLLER");
        assert_eq!(config.inter_broker_listener(), "PLAINTEXT");
        assert_eq!(config.cluster.bootstrap_servers, []);
        assert_eq!(config.listeners[0].host, "");
        assert_eq!(
            config.listeners[0].advertised,
            Some(("example.org".to_owned(), 19092))
        );
    }

    #[test]
    fn a_voter_listens_where_the_others_look_for_it() {
        let pairs = [
            ("node.id", "2"),
            (cluster::VOTERS, "1@a:9092, 2@[::1]:9094"),
        ];
        let config = broker_config(&settings(&pairs), 1).unwrap();
        assert_eq!(config.static_configs["listeners"], "PLAINTEXT://[::1]:9094");
        assert_eq!(config.listeners[0].port, 9094);
        assert_eq!(config.cluster.controller_listener, None);
    }

    #[test]
    fn errors_name_the_value() {
        for (key, value) in [
            ("listeners", "PUBLIC://:9092"),
            ("listeners", "9092"),
            ("listeners", "CONTROLLER://:9093"),
            ("log.dirs", "/a,/a/b"),
            ("node.id", "one"),
            ("process.roles", "broker"),
            ("process.roles", "observer"),
            ("controller.quorum.voters", "1@0.0.0.0:9093"),
            ("controller.quorum.bootstrap.servers", "nowhere"),
            ("inter.broker.listener.name", "INTERNAL"),
            ("advertised.listeners", "PLAINTEXT://0.0.0.0:9092"),
            ("cluster.id", "two words"),
        ] {
            let error = broker_config(&settings(&[(key, value)]), 1).unwrap_err();
            assert!(
                format!("{error:#}").contains(value) || key.ends_with("listeners"),
                "{error:#}"
            );
        }
    }
}
