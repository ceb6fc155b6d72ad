//! `ottla link abandon`

use std::time::Duration;

use admin::exit::{Exit, Failure};
use admin::link::{LinkLockout, LinkStatus, Survey};
use admin::output::{self, command, lines, printable, rows, some, tell};
use anyhow::Result;
use clap::Args;
use metadata::links::{Action, ItemKind, ItemState, ListedLink, Lockout};
use protocol::OttlaAlterLinkRequest;

use super::switch::PATIENCE;
use super::{Session, request};

/// Give up a move before the promotion.
///
/// It ends forwarding, carries the offsets of the moved groups back, and lifts their lockouts. The link goes on copying.
/// Stop the members of those groups here first, and start them at the source afterwards.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link abandon old
  ottla link abandon old --lift-all")]
pub(super) struct Abandon {
    /// The link.
    name: String,
    /// Also lift the lockouts of topics that belong to this cluster already. The source lacks their new records, and its
    /// groups keep the offsets that they have there.
    #[arg(long)]
    lift_all: bool,
    /// Go on although a group has members here, or the link may not commit its offsets at the source.
    #[arg(long)]
    force: bool,
}

rows! {
    /// A move that was given up.
    struct Abandoned {
        /// The link.
        name: String,
        /// The groups that have gone back to the source.
        groups: Vec<String>,
        /// The lockouts that were lifted.
        fences: Vec<LinkLockout>,
    }
}

/// Whether a group has left the source, or anything has a lockout there.
pub(super) fn has_left(link: &ListedLink) -> bool {
    link.groups.values().any(|it| *it != ItemState::Held) || has_lockouts(link)
}

fn has_lockouts(link: &ListedLink) -> bool {
    link.topics
        .values()
        .any(|it| it.linked.lockout != Lockout::None)
        || (link.items.iter())
            .any(|(kind, _)| matches!(kind, ItemKind::GroupSeal | ItemKind::GroupAcl))
}

pub(super) fn left_at_source(lockouts: &[LinkLockout]) -> String {
    let names = Vec::from_iter(
        lockouts
            .iter()
            .map(|it| format!("{} {} ({})", it.kind, printable(&it.name), it.by)),
    );
    format!("these lockouts stay at the source: {}\n", some(&names))
}

/// Orders it, and waits. Returns the last status, and whether all is back.
async fn give_back(
    session: &mut Session<'_>,
    order: &OttlaAlterLinkRequest,
    limit: Duration,
) -> Result<(LinkStatus, bool), Failure> {
    session.order(order).await?;
    let is_back = |survey: &Survey| {
        survey.link(&order.name).ok().is_none_or(|link| {
            let has_switched = link.topics.values().any(|it| it.linked.phase.is_switched());
            !link.link.definition.forwards
                && !has_lockouts(link)
                && (has_switched || !has_left(link))
        })
    };
    let (survey, is_back) = session.wait(limit, is_back).await?;
    Ok((survey.status(survey.link(&order.name)?), is_back))
}

/// Gives back as much as it can, because the link is about to go. Returns the lockouts that stay.
pub(super) async fn before_deletion(
    session: &mut Session<'_>,
    name: &str,
) -> Result<Vec<LinkLockout>, Failure> {
    let mut order = OttlaAlterLinkRequest {
        validate_only: true,
        ..request(Action::Abandon, name, &[])
    };
    if let Err(failure) = session.order(&order).await {
        tell!("warning: groups go back without their offsets: {failure}");
    }
    (order.validate_only, order.is_forced) = (false, true);
    Ok(give_back(session, &order, PATIENCE / 3).await?.0.fences)
}

pub(super) async fn abandon(session: &mut Session<'_>, args: &Abandon) -> Result<Exit> {
    let mut order = OttlaAlterLinkRequest {
        is_unfenced: args.lift_all,
        is_forced: args.force,
        validate_only: true,
        ..request(Action::Abandon, &args.name, &[])
    };
    session.order(&order).await?;
    let before = session.survey().await?;
    let link = before.link(&args.name)?;
    let goes_back = link
        .topics
        .values()
        .all(|it| !it.linked.phase.is_switched());
    let moved = link
        .groups
        .iter()
        .filter(|(_, it)| goes_back && **it >= ItemState::Moved);
    let moved = Vec::from_iter(moved.map(|(name, _)| name.clone()));
    let described = session
        .deadline
        .suspended(session.admin.describe_groups(&moved))
        .await;
    let running = described
        .iter()
        .filter(|(_, it)| it.as_ref().is_ok_and(|it| !it.members.is_empty()));
    let running = Vec::from_iter(running.map(|(name, _)| printable(name)));
    if !running.is_empty() && !args.force {
        let why = format!(
            "the group {} has members here, whose next commits would be lost",
            some(&running)
        );
        return Err(Failure::new(Exit::Precondition, why)
            .next("stop them first; --force locks them out")
            .into());
    }
    order.validate_only = false;
    let (status, is_back) = give_back(session, &order, PATIENCE).await?;
    if !is_back {
        let why = status
            .warnings
            .first()
            .map_or("the source is slow", String::as_str);
        let next = format!(
            "the cluster goes on; {} shows how far it is",
            command!("ottla link status {}", args.name)
        );
        return Err(Failure::new(
            Exit::Unreachable,
            format!("not all is back at the source yet: {}", printable(why)),
        )
        .next(next)
        .into());
    }
    let result = Abandoned {
        name: args.name.clone(),
        groups: moved.iter().map(|it| it.to_string()).collect(),
        fences: before.status(link).fences,
    };
    let mut text = lines!(
        "the source is open for all clients of the link {}\n",
        args.name
    );
    for group in &result.groups {
        text += &lines!("the group {group} is back; start its members there\n");
    }
    output::value(session.output, &result, &text)?;
    Ok(Exit::Ok)
}
