//! The part of `ottla log verify` and `repair` that concerns the metadata of a node.

use std::path::{Path, PathBuf};

use admin::exit::{Exit, Failure};
use admin::output::tell;
use anyhow::Result;
use env::Env;
use env_tokio::TokioEnv;
use storage::tools::verify::Verified;

const METADATA: &str = "__cluster_metadata-0";
/// Only the data directory with the metadata has this file.
const COPY: &str = "meta.properties.copy";

pub(crate) fn is_metadata(log: &Path) -> bool {
    log.ends_with(METADATA)
}

/// Adds what is wrong with the vote, the snapshots and the ids of the node, if `log` is its metadata log.
pub(crate) async fn verify(env: &TokioEnv, log: &Path, verified: &mut Verified) -> Result<()> {
    if let Some(data_dir) = log.parent().filter(|_| is_metadata(log)) {
        let findings = broker::verify_metadata(env.disk(), data_dir, verified).await?;
        verified.findings.extend(findings);
    }
    Ok(())
}

/// The data directories whose metadata a repair covers. `given` are its arguments, and `logs` their logs.
pub(crate) fn covered(given: &[PathBuf], logs: &[PathBuf]) -> Vec<PathBuf> {
    let present = logs.iter().filter(|it| is_metadata(it));
    let missing = (given.iter()).filter(|it| it.join(COPY).exists() && !it.join(METADATA).exists());
    let present = present.filter_map(|it| Some(it.parent()?.to_owned()));
    present.chain(missing.cloned()).collect()
}

/// Repairs the metadata in `data_dir`. Returns whether its metadata log was replaced.
pub(crate) async fn repair(env: &TokioEnv, data_dir: &Path, logs: &[PathBuf]) -> Result<bool> {
    // A directory with a metadata log of its own belongs to another node.
    let others = logs.iter().filter_map(|it| it.parent());
    let others = others.filter(|it| !it.join(METADATA).exists() && !it.join(COPY).exists());
    let mut data_dirs = Vec::from_iter(others.chain([data_dir]).map(Path::to_owned));
    // A topic that only damaged records had is taken from its directories, which can be on any disk of the node.
    let further = broker::further_log_dirs(env.disk(), data_dir).await;
    data_dirs.extend(further.into_iter().filter(|it| it.is_dir()));
    data_dirs.dedup();
    let name = data_dir.display();
    let notes = broker_tokio::repair_metadata(env, data_dir, &data_dirs).await;
    let notes = notes.map_err(|error| {
        let text = format!("cannot repair the metadata in {name}: {error}");
        Failure::new(Exit::Failed, text)
    })?;
    for note in &notes {
        tell!("{name}: {note}");
    }
    Ok(!notes.is_empty())
}
