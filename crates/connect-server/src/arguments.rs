//! The command line.

use std::path::{Path, PathBuf};
use std::time::Duration;

use admin::connect::target::Target;
use admin::output::Output;
use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use connect::{Access, Loggers, Options};
use tracing::Level;

use crate::keys::{self, KeyFile};
use crate::machine::ThisMachine;

const KEY_STORE: &str = "ssl.keystore.location";

/// Moves data between topics and other systems, with the REST API and the settings of Kafka Connect.
#[derive(Parser)]
#[command(name = "ottla-connect", version)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub(crate) enum Command {
    /// Start a worker. Workers with the same group share their tasks.
    Run(Run),
    /// Show the first records of a connector after each transform. Nothing is committed, and no sink is opened.
    Try(Try),
    /// Compare the tables of a source with their copies in a sink, while both are written.
    Verify(Verify),
}

#[derive(Args)]
pub(crate) struct Run {
    /// Connectors to create or update, in JSON or as properties.
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// The address of the REST API. Any but a loopback address needs --password-file or --allow-anonymous.
    #[arg(long, default_value = "127.0.0.1:8083", value_name = "HOST:PORT", value_parser = address)]
    pub listen: (String, u16),
    /// The users of the REST API, with one USER=PASSWORD on each line. If it is given twice, the last one counts.
    /// Without it, the variable OTTLA_CONNECT_PASSWORD can have the password of the user admin.
    #[arg(long, value_name = "FILE", overrides_with = "password_file")]
    pub password_file: Option<PathBuf>,
    /// Let everybody who can reach the REST API control the connectors.
    #[arg(long, conflicts_with = "password_file")]
    pub allow_anonymous: bool,
    /// A further name under which a REST API without passwords can be reached. Can be repeated.
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "password_file", value_parser = http::Hosts::parse_name)]
    pub api_host: Vec<String>,
    /// Run only the connectors that a worker with the same key has stored, and none that another program has
    /// written to the topic.
    #[arg(long)]
    pub signed_only: bool,
    /// Let object sinks use the cloud's role of this machine or pod, with store.credentials=role.
    #[arg(long)]
    pub allow_cloud_role: bool,
    /// Serve the REST API with TLS. The file has ssl.keystore.location and other ssl.* settings of a listener.
    #[arg(long, value_name = "FILE")]
    pub tls_config: Option<PathBuf>,
    /// The name of this worker in the status of its tasks [default: its address].
    #[arg(long, value_name = "NAME")]
    pub worker_id: Option<String>,
    /// The replicas of the group's topics [default: that of the brokers].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    pub replication_factor: Option<i16>,
    /// How soon other workers take over after a crash. Brokers usually allow no less than 6s.
    #[arg(long, default_value = "10s", value_name = "DURATION", value_parser = admin::connect::timeout)]
    pub session_timeout: Duration,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Args)]
pub(crate) struct Try {
    /// A connector, in JSON or as properties.
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The number of records.
    #[arg(short = 'n', long, default_value_t = 5, value_name = "N")]
    pub count: usize,
    /// End after this time without a record.
    #[arg(long, default_value = "3s", value_name = "DURATION", value_parser = admin::connect::timeout)]
    pub wait: Duration,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Args)]
pub(crate) struct Verify {
    /// The source: its file, or its name on the workers.
    pub source: String,
    /// The sink: its file, or its name on the workers.
    pub sink: String,
    /// Compare only this table of the source. Can be repeated.
    #[arg(long, value_name = "SCHEMA.TABLE")]
    pub table: Vec<String>,
    /// Have missing and different rows copied again, and delete extra rows in the copy.
    #[arg(long)]
    pub repair: bool,
    /// Read at most this many rows in a second [default: no limit].
    #[arg(long, value_name = "ROWS", value_parser = clap::value_parser!(u64).range(1..))]
    pub rate: Option<u64>,
    /// How long the connectors get to deliver the rows that are in flight.
    #[arg(long, default_value = "60s", value_name = "DURATION", value_parser = admin::connect::timeout)]
    pub wait: Duration,
    /// The most differences to name for each table. All are counted.
    #[arg(long, default_value_t = 100, value_name = "N")]
    pub max_named: usize,
    /// Name leftover tables and columns, but do not fail because of them.
    #[arg(long)]
    pub allow_leftovers: bool,
    /// The format of the result.
    #[arg(long, default_value = "table", value_name = "FORMAT")]
    pub output: Output,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Args)]
pub(crate) struct Common {
    /// A file or folder that connectors may read and write. Can be repeated.
    #[arg(long, value_name = "DIR")]
    allow_path: Vec<PathBuf>,
    /// A file or folder with keys, certificates and secrets for ${file:PATH}, and the host that may get them. No
    /// connector can copy it. Can be repeated.
    #[arg(long, value_name = "PATH[@HOST]", value_parser = bound)]
    allow_secrets: Vec<(String, Option<String>)>,
    /// A variable that settings may use as ${env:NAME}, and the host that may get it. The name can end with *. Can
    /// be repeated.
    #[arg(long, value_name = "NAME[@HOST]", value_delimiter = ',', value_parser = bound)]
    allow_env: Vec<(String, Option<String>)>,
    /// The key that encrypts the secrets of stored connectors. All workers of a group need the same
    /// [default: ottla/connect.key in XDG_CONFIG_HOME or ~/.config, which is created when needed].
    #[arg(long, value_name = "FILE", overrides_with = "key_file")]
    key_file: Option<PathBuf>,
    /// A host that connectors may reach. It can start with *. Can be repeated [default: all].
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    allow_host: Vec<String>,
    /// The group of workers. The names of its topics start with it.
    #[arg(long, default_value = "ottla-connect", value_name = "NAME")]
    group: String,
    /// How much to log: error, warn, info or debug [default: info for run, otherwise warn].
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<Level>,
    #[command(flatten)]
    target: Target,
}

impl Common {
    pub fn access(&self) -> Access {
        let mut access = Access::default().on(ThisMachine).encrypt_with(self.keys());
        for (path, host) in &self.allow_secrets {
            access = access.allow_secrets(path, host.as_deref());
        }
        for (name, host) in &self.allow_env {
            access = match host {
                Some(host) => access.allow_variable_for(name, host),
                None => access.allow_variable(name),
            };
        }
        let access = self.allow_path.iter().fold(access, Access::allow_path);
        let access = self.allow_host.iter().fold(access, Access::allow_host);
        self.own_files()
            .into_iter()
            .fold(access, Access::forbid_path)
    }

    pub fn keys(&self) -> KeyFile {
        KeyFile::new(self.key_file.clone())
    }

    /// The files with the worker's own secrets. `/proc` has its variables.
    fn own_files(&self) -> Vec<PathBuf> {
        let mut files = vec![PathBuf::from("/proc")];
        files.extend(
            keys::config_folder()
                .into_iter()
                .chain(self.key_file.clone()),
        );
        let of_variable = std::env::var_os("OTTLA_COMMAND_CONFIG").filter(|it| !it.is_empty());
        let client_file = (self.target.command_config.clone()).or(of_variable.map(PathBuf::from));
        files.extend(client_file.iter().flat_map(|it| with_key_store(it)));
        let profile = self.target.profile().ok().flatten();
        files.extend(profile.and_then(|it| it.settings.get(KEY_STORE).map(PathBuf::from)));
        files
    }

    pub fn options(&self, worker_id: &str) -> Result<Options> {
        let mut options =
            Options::new(self.target.options()?.client_id("ottla-connect"), worker_id);
        options.group.clone_from(&self.group);
        Ok(options)
    }

    pub fn start_logging(&self, default: Level) -> Loggers {
        crate::logging::start(self.log_level.unwrap_or(default))
    }
}

/// A file of settings, and the key store that it names. Who reads the file later reports its mistakes.
pub(crate) fn with_key_store(path: &Path) -> Vec<PathBuf> {
    let settings = admin::settings_file::read_file(path).ok();
    let store = (settings.into_iter().flatten()).find(|(name, _)| name == KEY_STORE);
    let store = store.map(|(_, path)| PathBuf::from(path));
    store.into_iter().chain([path.to_owned()]).collect()
}

/// A path can have an `@` too, but a host has no `/`.
fn bound(text: &str) -> Result<(String, Option<String>), String> {
    match text
        .rsplit_once('@')
        .filter(|(_, host)| !host.contains('/'))
    {
        None if !text.is_empty() => Ok((text.to_owned(), None)),
        Some((secret, host))
            if !secret.is_empty() && !host.is_empty() && host.matches(':').count() != 1 =>
        {
            Ok((secret.to_owned(), Some(host.to_owned())))
        }
        _ => Err("must be a name, or a name with @ and a host without a port".to_owned()),
    }
}

fn address(text: &str) -> Result<(String, u16), String> {
    let parts = text.rsplit_once(':').filter(|(host, _)| !host.is_empty());
    (parts.and_then(|(host, port)| {
        Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
    }))
    .ok_or_else(|| "must be like 127.0.0.1:8083".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commands_of_the_manual_are_accepted() {
        let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
        let folders = ["using", "operating", "reference"].map(|it| docs.join(it));
        let mut commands = 0;
        for page in folders.iter().flat_map(|it| it.read_dir().unwrap()) {
            let page = std::fs::read_to_string(page.unwrap().path()).unwrap();
            for line in page.lines().filter(|it| it.starts_with("ottla-connect ")) {
                let words = line.split_whitespace().take_while(|it| *it != "#");
                if let Err(error) = Arguments::try_parse_from(words) {
                    panic!("{line}: {error}");
                }
                commands += 1;
            }
        }
        assert!(commands >= 8, "{commands} commands");
    }
}
