//! `ottla doctor bundle`
//!
//! Most files are the output of other commands. Only settings can be secret, and each passes [`shown`].

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use admin::connect::Connect;
use admin::exit::Exit;
use admin::output::{self, Output, rows, tell};
use anyhow::{Context as _, Result, ensure};
use clap::Args;
use client::admin::Resource;
use flate2::Compression;
use flate2::write::GzEncoder;
use metadata::configs::validate::base_name;
use metadata::configs::{self, Scope};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::{cluster, host};

const COMMANDS: &[&str] = &[
    "doctor cluster",
    "cluster info",
    "cluster nodes",
    "cluster quorum status",
    "cluster partitions list",
    "topic describe",
    "group describe",
    "txn list",
    "quota describe",
];

/// Collect what a bug report needs in one archive.
///
/// It has the state and the settings of the cluster and of this machine, with the names of topics, groups, clients and
/// hosts. It has no records, passwords or keys, and no logs. What cannot be collected is noted in it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla doctor bundle
  ottla doctor bundle report.tar.gz --config server.properties")]
pub(super) struct Bundle {
    #[command(flatten)]
    connect: Connect,
    /// The archive. It must not exist [default: ottla-bundle-TIME.tar.gz].
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    #[command(flatten)]
    host: host::Host,
    /// Add the metrics of the node with this HTTP port. Can be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Vec<String>,
}

rows! {
    /// An archive for a bug report.
    struct Bundled {
        /// Path of the archive.
        file: String,
        /// The files in it.
        files: Vec<String>,
        /// The files that could not be collected. The file errors.txt says why.
        missing: Vec<String>,
    }
}

pub(super) fn run(args: &Bundle, output: Output) -> Result<Exit> {
    let now = jiff::Timestamp::now();
    let name = format!("ottla-bundle-{}", now.strftime("%Y%m%dT%H%M%SZ"));
    let path = (args.file.clone()).unwrap_or(format!("{name}.tar.gz").into());
    let (mut files, mut missing, mut errors) = (Vec::new(), Vec::new(), String::new());
    for (name, content) in collect(args)? {
        match content {
            Ok(content) => files.push((name, content)),
            Err(error) => {
                errors.push_str(&format!("{name}: {error:#}\n"));
                missing.push(name);
            }
        }
    }
    if !missing.is_empty() {
        tell!(
            "missing, see errors.txt in the archive: {}",
            missing.join(", ")
        );
        files.push(("errors.txt".to_owned(), errors.into_bytes()));
    }
    let write = || {
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
        for (file, content) in &files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(now.as_second().unsigned_abs());
            archive.append_data(&mut header, format!("{name}/{file}"), &content[..])?;
        }
        archive.into_inner()?.finish()
    };
    write().with_context(|| format!("cannot write {}", path.display()))?;
    let bundled = Bundled {
        file: path.display().to_string(),
        files: files.into_iter().map(|(name, _)| name).collect(),
        missing,
    };
    let text = format!(
        "{} has {} files; look at them before you pass it on, and add the logs of the nodes",
        bundled.file,
        bundled.files.len()
    );
    output::value(output, &bundled, &text)?;
    Ok(Exit::Ok)
}

/// Fails only for wrong options. Such an error can quote a file, so it stays out of the archive.
fn collect(args: &Bundle) -> Result<Vec<(String, Result<Vec<u8>>)>> {
    args.connect.options()?;
    let (settings, machine) = (args.host.settings()?.effective(), host::run(&args.host)?);
    let mut files = vec![
        ("doctor-host.json".to_owned(), json(&machine.0)),
        (
            "configuration.json".to_owned(),
            json(&shown(settings.clone())),
        ),
    ];
    // All start at once: if the cluster is down, each waits for its timeout.
    let mut children = vec![("version", start("version", &[]))];
    let connection = args.connect.arguments();
    children.extend(COMMANDS.iter().map(|it| (*it, start(it, &connection))));
    let brokers = args.connect.ask(async |admin, _| {
        let mut all = BTreeMap::new();
        for id in cluster::brokers(admin).await? {
            let what = format!("broker {id}");
            let entries = admin::config::entries(admin, Resource::broker(id), None, &what).await?;
            let set = entries.into_iter().filter(|it| it.source != "default");
            all.insert(id, shown(set.filter_map(|it| Some((it.key, it.value?)))));
        }
        json(&all)
    });
    files.push(("broker-settings.json".to_owned(), brokers));
    for (command, child) in children {
        files.push((format!("{}.json", command.replace(' ', "-")), finish(child)));
    }
    for (number, address) in (1..).zip(&args.metrics) {
        files.push((
            format!("metrics-{number}.txt"),
            metrics(address, settings.get("ottla.metrics.token"), &args.connect),
        ));
    }
    Ok(files)
}

fn start(command: &str, options: &[String]) -> Result<Child> {
    let mut program = Command::new(std::env::current_exe()?);
    program.args(command.split(' ')).args(options);
    program.args(["--output=json", "--log=off"]);
    program.stdin(Stdio::null()).stdout(Stdio::piped());
    Ok(program.stderr(Stdio::piped()).spawn()?)
}

/// A command that has found trouble fails, and has a result all the same.
fn finish(child: Result<Child>) -> Result<Vec<u8>> {
    let ended = child?.wait_with_output()?;
    let why = String::from_utf8_lossy(&ended.stderr);
    ensure!(!ended.stdout.is_empty(), "{}", why.trim());
    Ok(ended.stdout)
}

fn metrics(address: &str, token: Option<&String>, connect: &Connect) -> Result<Vec<u8>> {
    let login = token.map(|it| format!("ottla:{}@", utf8_percent_encode(it, NON_ALPHANUMERIC)));
    let url = format!("http://{}{address}/metrics", login.unwrap_or_default());
    pki::web::get(&url, connect.timeout, 256 << 20)
}

fn json(value: &impl serde::Serialize) -> Result<Vec<u8>> {
    Ok(serde_json::to_vec_pretty(value)?)
}

/// Settings without secrets. Unknown keys are left out: a password on a line of its own is read as a key.
fn shown(settings: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let known = |key: &str| configs::find(Scope::Broker, base_name(key)).is_some();
    let settings = settings.into_iter().filter(|(key, _)| known(key));
    let hide = |(key, value): (String, String)| match is_private(&key) {
        true => (key, "[hidden]".to_owned()),
        false => (key, value),
    };
    settings.map(hide).collect()
}

/// A URL can contain a password or a token.
pub(super) fn is_private(key: &str) -> bool {
    node::settings::security::is_secret(key) || key.ends_with(".url")
}
