//! What is wrong with the disks of a node, and which of its logs are not open yet.
//!
//! The probes, the metrics and health all take it from here, so they agree.

use env::Env;
use flow::wait::pause;
use metadata::findings::{DirTrouble, DiskReport, Trouble};
use storage::Pressure;
use storage::dirs::placement::DataDir;
use storage::write::pulse::Probed;
use types::TopicPartition;

use super::{ReplicaSample, replicas};
use crate::context::Context;

/// The log of a new partition is open within this time.
const OPENING_MS: i64 = 500;
/// For so long, a jump of the clock is reported.
const JUMP_REPORT_MS: i64 = 3_600_000;

/// The worst trouble of a log directory.
pub(super) fn trouble(dir: &DataDir) -> Option<Trouble> {
    Some(match (dir.pulse.probed(), dir.space.pressure()) {
        (Probed::ReadOnly, _) => Trouble::ReadOnly,
        (Probed::Failing, _) => Trouble::Failed,
        _ if !dir.is_online() => Trouble::Failed,
        _ if dir.hangs() => Trouble::Hangs,
        (_, Pressure::Exhausted) => Trouble::Exhausted,
        (_, Pressure::NoInodes) => Trouble::NoInodes,
        (_, Pressure::Full) => Trouble::Full,
        (Probed::Slow, Pressure::None) => Trouble::Slow,
        (Probed::Sound, Pressure::None) => return None,
    })
}

/// It waits for no disk and no shard.
pub(super) fn troubles<E: Env>(context: &Context<E>) -> Vec<DirTrouble> {
    let (placement, image) = (context.shards.logs.placement(), context.image());
    let has_replicas = |index: usize, dir: &DataDir| match dir.id {
        Some(_) => placement.logs().iter().any(|(_, home)| *home == index),
        // It could not be opened, so only the metadata know what it has.
        None => (image.topics().flat_map(|it| it.partitions.values())).any(|it| {
            it.replicas.contains(&image.node_id()) && image.lacks_directory(it, image.node_id())
        }),
    };
    let dirs = placement.dirs().iter().enumerate();
    let troubled = dirs.filter_map(|(index, dir)| {
        Some(DirTrouble {
            trouble: trouble(dir)?,
            dir: dir.path.display().to_string(),
            is_needed: index == 0 || has_replicas(index, dir),
        })
    });
    troubled.collect()
}

pub(super) fn clock_lead_ms<E: Env>(context: &Context<E>) -> i64 {
    (context.shards.logs.clock_jumps()).lead_ms(context.env.clock(), JUMP_REPORT_MS)
}

pub(crate) async fn report<E: Env>(context: &Context<E>) -> DiskReport {
    let mut opening = opening_logs(context).await;
    if !opening.is_empty() && *context.telemetry.are_logs_open.borrow() {
        pause(&context.env, OPENING_MS).await;
        let later = opening_logs(context).await;
        opening.retain(|it| later.binary_search(it).is_ok());
    }
    let image = context.image();
    let leads = |id: &&TopicPartition| {
        (image.registration(**id)).is_some_and(|it| it.leader == image.node_id())
    };
    DiskReport {
        dirs: troubles(context),
        opening_logs: opening.len(),
        opening_leaders: opening.iter().filter(leads).count(),
        clock_lead_ms: clock_lead_ms(context),
    }
}

async fn opening_logs<E: Env>(context: &Context<E>) -> Vec<TopicPartition> {
    let all = replicas(context).await.unwrap_or_default().into_iter();
    let opening = all.filter(|it| it.1 == ReplicaSample::Opening);
    opening.map(|it| it.0).collect()
}
