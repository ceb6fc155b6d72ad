//! `ottla-connect try`: prints the first records of a connector after each stage.

use std::io::Write;

use admin::exit::{Exit, Failure};
use admin::output::{Lines, lines, printable, tell};
use anyhow::Result;
use connect::{TrialError, TrialLimits, TrialStep, Worker};
use env_tokio::TokioEnv;
use tracing::Level;

use crate::arguments::Try;
use crate::connector_file::ConnectorFile;

pub(crate) fn run(worker: Worker<TokioEnv>, arguments: &Try) -> Result<()> {
    arguments.common.start_logging(Level::WARN);
    let worker = worker.access(arguments.common.access());
    let (file, options) = (
        ConnectorFile::read(&arguments.file)?,
        arguments.common.options("try")?,
    );
    let limits = TrialLimits {
        records: arguments.count,
        idle: arguments.wait,
    };
    let (mut last, mut bad, mut written) = (0, 0, Ok(()));
    let mut show = |step: TrialStep| {
        let is_first = std::mem::replace(&mut last, step.number) != step.number;
        bad += usize::from(step.outcome.is_err());
        if written.is_ok() {
            written = print(&step, is_first);
        }
    };
    let count = admin::connect::run(None, async |env, _| {
        let tried = worker
            .trial(&env, &options, &file.config, limits, &mut show)
            .await;
        Ok(tried.map_err(|error| match error {
            TrialError::Invalid(it) => {
                let (file, mistakes) = (arguments.file.display(), Lines(it.to_string()));
                Failure::lines(Exit::Usage, lines!("{file} is invalid:\n{mistakes}"))
            }
            TrialError::Failed(error) => Failure::new(Exit::Failed, error.message()),
        })?)
    })?;
    written?;
    if count == 0 {
        tell!(
            "no record came within {:?}; --wait allows more time",
            arguments.wait
        );
    }
    match bad {
        0 => Ok(()),
        _ => Err(Failure::new(Exit::Failed, format!("{bad} of {count} records failed")).into()),
    }
}

fn print(step: &TrialStep, is_first: bool) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    if is_first {
        writeln!(out, "record {}", step.number)?;
    }
    let outcome = match &step.outcome {
        Ok(Some(record)) => record.to_string(),
        Ok(None) => "dropped".to_owned(),
        Err(error) => format!("failed: {error}"),
    };
    writeln!(out, "  {:<20} {}", step.stage, printable(&outcome))
}
