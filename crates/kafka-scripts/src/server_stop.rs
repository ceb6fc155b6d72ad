//! `kafka-server-stop.sh`

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use admin::arguments::key_value;
use admin::output::tell;
use anyhow::{Context as _, Result};
use clap::Parser;
use node::settings::Settings;
use rustix::process::{Pid, Signal, kill_process};

use super::{Ended, Script, called_as, say, server_start, usage};

/// Send SIGTERM to the nodes that kafka-server-start.sh has started on this machine. It does not wait for their end.
///
/// The variable SIGNAL can name another signal: INT or KILL.
#[derive(Debug, Parser)]
pub(super) struct ServerStop {
    /// Only the node with this node.id. Takes precedence over --process-role.
    #[arg(long, value_name = "ID")]
    node_id: Option<String>,
    /// Only nodes with exactly these process.roles.
    #[arg(long, value_name = "ROLES")]
    process_role: Option<String>,
}

impl Script for ServerStop {
    fn run(self) -> Result<()> {
        let signal = match std::env::var("SIGNAL").unwrap_or_default().as_str() {
            "" | "TERM" => Signal::TERM,
            "INT" => Signal::INT,
            "KILL" => Signal::KILL,
            other => return Err(usage(format!("SIGNAL={other}: write TERM, INT or KILL"))),
        };
        let processes = env_tokio::os::process_dirs()
            .context("stop the node with SIGTERM, because this script cannot list the processes")?;
        let started = processes.into_iter().filter_map(Started::of);
        let nodes: Vec<_> = started.filter(|it| self.selects(it)).collect();
        if nodes.is_empty() {
            say!("No kafka server to stop");
            tell!(
                "this script stops only nodes that kafka-server-start.sh has started: stop `ottla serve` with SIGTERM, or \
                 with `systemctl stop ottla`"
            );
            return Err(Ended(1).into());
        }
        // A node of another user does not keep the others running.
        let sent = nodes.iter().map(|it| {
            kill_process(it.pid, signal).with_context(|| format!("cannot stop process {}", it.pid))
        });
        sent.fold(Ok(()), Result::and)
    }
}

impl ServerStop {
    fn selects(&self, node: &Started) -> bool {
        let (key, wanted) = match (&self.node_id, &self.process_role) {
            (Some(id), _) => ("node.id", id),
            (None, Some(roles)) => ("process.roles", roles),
            (None, None) => return true,
        };
        match node.settings() {
            Ok(settings) => settings.get(key).is_some_and(|it| it.trim() == wanted),
            Err(error) => {
                tell!("process {} is left running: {error:#}", node.pid);
                false
            }
        }
    }
}

/// A process that runs as `kafka-server-start.sh`.
struct Started {
    pid: Pid,
    /// Its folder in `/proc`.
    dir: PathBuf,
    /// Its command line, as `ottla serve` would have it.
    serve: Vec<OsString>,
}

impl Started {
    fn of(dir: PathBuf) -> Option<Started> {
        let pid = Pid::from_raw(dir.file_name()?.to_str()?.parse().ok()?)?;
        let args = words(&dir.join("cmdline")).ok()?;
        if called_as(&args)? != server_start::NAME {
            return None;
        }
        let serve = server_start::translate(&args).ok()?;
        Some(Started { pid, dir, serve })
    }

    fn settings(&self) -> Result<Settings> {
        let values = |option: &'static str| {
            let pairs = self.serve.as_chunks().0.iter();
            pairs.filter_map(move |[name, value]| (name == option).then_some(value))
        };
        let pair = |text: &OsString| key_value(text.to_str()?).ok();
        let file = values("--config").next();
        let file = file.map(|it| self.dir.join("cwd").join(it));
        let variables = words(&self.dir.join("environ"))?;
        let variables = variables.iter().filter_map(pair);
        let overrides: Vec<_> = values("-X").filter_map(pair).collect();
        Settings::gather(file.as_deref(), variables, &overrides)
    }
}

/// Reads a file in which each word ends with a zero byte.
fn words(file: &Path) -> Result<Vec<OsString>> {
    let bytes = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    let words = bytes
        .strip_suffix(&[0])
        .unwrap_or(&bytes)
        .split(|it| *it == 0);
    Ok(words.map(|it| OsStr::from_bytes(it).to_owned()).collect())
}
