//! The inputs and effects of a replica in plain words.

use partition::{
    Acks, BatchMeta, Control, Cut, Effect, FetchPosition, Input, IsrChange, LeaderAnswer, Marker,
    Origin,
};
use types::BrokerId;

pub(super) fn input(input: &Input) -> String {
    match input {
        Input::BecomeLeader {
            leader_epoch,
            partition_epoch,
            isr,
            replicas,
            ..
        } => format!(
            "this node leads in epoch {leader_epoch} (partition epoch {partition_epoch}), ISR {} of {}",
            nodes(isr),
            nodes(replicas)
        ),
        Input::BecomeFollower {
            leader,
            leader_epoch,
            partition_epoch,
        } => match *leader {
            BrokerId::NONE => format!("nobody leads in epoch {leader_epoch}"),
            _ => format!(
                "node {leader} leads in epoch {leader_epoch} (partition epoch {partition_epoch})"
            ),
        },
        Input::IsrChangeFailed { partition_epoch } => {
            format!("the ISR change in partition epoch {partition_epoch} has failed")
        }
        Input::CheckFollowers { required: None } => "check the followers".to_owned(),
        Input::CheckFollowers {
            required: Some(end),
        } => format!("check that the followers have reached {end}"),
        Input::Stop => "the replica stops".to_owned(),
        Input::Append {
            token,
            batch: meta,
            acks,
            origin,
            ..
        } => {
            let acks = match acks {
                Acks::None => "0",
                Acks::Leader => "1",
                Acks::All => "all",
            };
            let from = match origin {
                Origin::Coordinator => " from a coordinator",
                Origin::Link(_) => " from a link",
                Origin::Client | Origin::ClientFromZero => "",
            };
            format!("request {token}{from} has {}, acks={acks}", batch(meta))
        }
        Input::AppendFailed { error, .. } => format!("the log refuses the batch: {}", error.name()),
        Input::Written { upto, .. } => format!("written up to {upto}"),
        Input::Synced { upto, .. } => format!("synced up to {upto}"),
        Input::IoFailed { reason, .. } => format!("the disk fails: {reason}"),
        Input::DeleteRecords { token, before } => {
            format!("request {token} deletes the records before {before}")
        }
        Input::LogStartMoved { to, .. } => format!("the records before {to} are deleted"),
        Input::ConfigChanged {
            durability,
            min_insync_replicas,
            ..
        } => format!("new settings: durability {durability:?}, min ISR {min_insync_replicas}"),
        Input::FollowerFetched { follower, at } => {
            format!("node {} fetches {}", follower.id, position(at))
        }
        Input::LeaderAnswered { asked, answer } => {
            let answer = match answer {
                LeaderAnswer::Agreed(it) => format!("its high watermark is {}", it.high_watermark),
                LeaderAnswer::Diverging(it) => {
                    format!("the logs differ, its epoch {} ends at {}", it.epoch, it.end)
                }
                LeaderAnswer::OutOfRange { log_start } => {
                    format!("out of range, its log starts at {log_start}")
                }
            };
            format!("the leader answers the fetch {}: {answer}", position(asked))
        }
        Input::Replicate {
            leader_epoch,
            base_offset,
            batch: meta,
            ..
        } => format!(
            "the leader sends {} at {base_offset} of epoch {leader_epoch}",
            batch(meta)
        ),
        Input::TimedOut { token } => format!("request {token} times out"),
        Input::ExpireProducers { .. } => "idle producers expire".to_owned(),
        Input::CopiedExpired { batch } => format!(
            "the batch of producer {} has expired at the leader",
            batch.producer_id.0
        ),
        Input::ExpiredBefore { end } => format!("the producers before {end} have expired"),
        Input::DamageDeleted { end } => format!("the damaged records before {end} are deleted"),
        other => format!("{other:?}"),
    }
}

pub(super) fn effects(effects: &[Effect]) -> String {
    match effects {
        [] => "nothing".to_owned(),
        _ => effects.iter().map(effect).collect::<Vec<_>>().join("; "),
    }
}

fn effect(effect: &Effect) -> String {
    match effect {
        Effect::Append { base_offset, .. } => format!("append at {base_offset}"),
        Effect::Sync { upto, .. } => format!("sync up to {upto}"),
        Effect::MoveLogStart { to, .. } => format!("delete the records before {to}"),
        Effect::HighWatermarkMoved {
            high_watermark,
            last_stable_offset,
        } => match last_stable_offset == high_watermark {
            true => format!("high watermark {high_watermark}"),
            false => format!("high watermark {high_watermark}, stable up to {last_stable_offset}"),
        },
        Effect::LogStartMoved { to, .. } => format!("log start {to}"),
        Effect::Appended {
            token,
            result: Ok(at),
        } => {
            let duplicate = if at.duplicate { ", a duplicate" } else { "" };
            format!(
                "answer request {token} with offset {}{duplicate}",
                at.base_offset
            )
        }
        Effect::Deleted {
            token,
            result: Ok(start),
        } => format!("answer request {token} with log start {start}"),
        Effect::Appended {
            token,
            result: Err(error),
        }
        | Effect::Deleted {
            token,
            result: Err(error),
        } => format!("answer request {token} with {}", error.name()),
        Effect::ChangeIsr(IsrChange {
            staying, joining, ..
        }) => {
            let isr = [staying, joining.map(|it| it.0).as_slice()].concat();
            format!("propose the ISR {}", nodes(&isr))
        }
        Effect::Cut(Cut::Truncate { to }) => format!("truncate the log to {to}"),
        Effect::Cut(Cut::Restart { at }) => format!("start an empty log at {at}"),
        Effect::WentOffline { reason } => format!("go offline, because {reason}"),
    }
}

fn batch(batch: &BatchMeta) -> String {
    let what = match (batch.control, i64::from(batch.last_offset_delta) + 1) {
        (Some(Control::EndTransaction { marker, .. }), _) => match marker {
            Marker::Commit => "a commit marker".to_owned(),
            Marker::Abort => "an abort marker".to_owned(),
        },
        (Some(Control::Other), _) => "a control batch".to_owned(),
        (None, count) => {
            let kind = if batch.transactional {
                "transactional "
            } else {
                ""
            };
            format!("{count} {kind}record{}", if count == 1 { "" } else { "s" })
        }
    };
    let (id, epoch, sequence) = (batch.producer_id, batch.producer_epoch, batch.base_sequence);
    match (batch.has_producer(), batch.control) {
        (false, _) => what,
        (true, Some(_)) => format!("{what} (producer {id}, epoch {epoch})"),
        (true, None) => format!("{what} (producer {id}, epoch {epoch}, sequence {sequence})"),
    }
}

fn position(at: &FetchPosition) -> String {
    let held = at
        .is_ahead()
        .then(|| format!(" (it holds {})", at.held_end));
    format!(
        "at {} in epoch {}{}",
        at.log_end,
        at.leader_epoch,
        held.unwrap_or_default()
    )
}

fn nodes(ids: &[BrokerId]) -> String {
    let ids: Vec<_> = ids.iter().map(BrokerId::to_string).collect();
    format!("{{{}}}", ids.join(", "))
}
