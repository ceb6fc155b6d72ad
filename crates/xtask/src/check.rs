//! `cargo xtask check SUBJECT`: the verdict on a change of a protocol.
//!
//! It builds only the crate of that subject's models, and the cores that they step.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};

use crate::{as_from_a_shell, simulator};

/// Each is a folder in `specs`, and has the options that choose its seeds of the simulator.
const SUBJECTS: &[(&str, &[&str])] = &[
    ("replication", &["--nodes", "3"]),
    ("quorum", &["--nodes", "3"]),
    ("groups", &["--with", "protocols"]),
    ("transactions", &["--transactions"]),
];

const SEEDS: &str = "200";

pub(crate) fn run(root: &Path, subject: &str, options: &[&str]) -> Result<()> {
    let request = Request::parse(subject, options)?;
    let mut cargo = as_from_a_shell(env!("CARGO"));
    cargo.args(["run", "--config", "specs/profile.toml", "--package"]);
    cargo.arg(format!("ottla-specs-{subject}")).arg("--");
    let status = cargo.args(&request.models).current_dir(root).status();
    let passed = status.context("cargo cannot be started")?.success();
    // Also after a counterexample: the simulator shows what the mistake does to whole nodes.
    if let Some(args) = request.simulator {
        simulator::run(root, &args)?;
    }
    ensure!(passed, "the stories or models of {subject} fail; see above");
    Ok(())
}

/// The arguments of both programs.
#[derive(Debug, PartialEq)]
struct Request<'a> {
    models: Vec<&'a str>,
    simulator: Option<Vec<&'a str>>,
}

impl<'a> Request<'a> {
    fn parse(subject: &str, options: &[&'a str]) -> Result<Request<'a>> {
        let Some((_, filter)) = SUBJECTS.iter().find(|(name, _)| *name == subject) else {
            let names = Vec::from_iter(SUBJECTS.iter().map(|(name, _)| *name));
            bail!(
                "there is no subject `{subject}`; choose one of {}",
                names.join(", ")
            );
        };
        let (options, seeds) = match options {
            [rest @ .., "--seeds"] => (rest, Some(SEEDS)),
            [rest @ .., "--seeds", count] if count.parse::<u64>().is_ok() => (rest, Some(*count)),
            _ => (options, None),
        };
        let models = match options {
            [] | ["--accept"] => [&["quick"], options].concat(),
            names if !names.iter().any(|it| it.starts_with('-')) => [&["check"], names].concat(),
            _ => bail!("usage: cargo xtask check SUBJECT [--accept | MODEL...] [--seeds [COUNT]]"),
        };
        let simulator = seeds.map(|count| [&["run", "--seeds", count], *filter].concat());
        Ok(Request { models, simulator })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<String> {
        let words = Vec::from_iter(line.split(' '));
        let it = Request::parse(words[0], &words[1..])?;
        Ok([it.models, it.simulator.unwrap_or_default()]
            .map(|it| it.join(" "))
            .join("; "))
    }

    #[test]
    fn options_go_to_the_models_or_to_the_simulator() {
        for (line, args) in [
            ("groups", "quick; "),
            ("quorum --accept", "quick --accept; "),
            (
                "replication m1 m2-lossy --seeds",
                "check m1 m2-lossy; run --seeds 200 --nodes 3",
            ),
            (
                "transactions --seeds 7",
                "quick; run --seeds 7 --transactions",
            ),
        ] {
            assert_eq!(parse(line).unwrap(), args);
        }
        for line in ["storage", "quorum --seeds many", "quorum m3 --accept"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
