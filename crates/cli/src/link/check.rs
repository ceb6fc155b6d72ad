//! `ottla link check`
//!
//! The brokers make the comparison, because only they have the login for the source.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::exit::{Exit, Failure};
use admin::link::{CURRENT_MS, LinkStatus, Survey};
use admin::output::{self, counted, lines, rows, some};
use admin::progress::StatusLine;
use anyhow::Result;
use clap::Args;
use metadata::links::{ListedLink, Subject};
use protocol::ottla_inspect_link_request::InspectedRange;
use protocol::{OttlaInspectLinkRequest, OttlaInspectLinkResponse};
use types::ErrorCode;

use super::Session;

/// A sample has so many stretches of each partition, from its start to its end.
const STRETCHES: i64 = 8;
const STRETCH_OFFSETS: i64 = 500;
const RANGES_MAX: usize = 1_000;
/// How long a broker may take for one answer.
const ANSWER_MS: i64 = 60_000;
/// The link follows a change at the source within this time, so a difference counts only if it lasts so long.
const CATCH_UP: Duration = Duration::from_secs(5);

/// Say whether a switch would work now.
///
/// It compares records, offsets, settings, users, ACLs and schemas with the source, and lists the clients that are still
/// there. It changes nothing. The exit code is 1 if something stands in the way.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla link check old
  ottla link check primary --all-records")]
pub(super) struct Check {
    /// The link.
    name: String,
    /// Compare every record, and not only samples. That reads all copies in both clusters.
    #[arg(long)]
    all_records: bool,
}

rows! {
    /// The result of a check.
    struct Checked {
        /// The link.
        name: String,
        /// Whether nothing stands in the way of a switch.
        is_ready: bool,
        /// How many records were compared.
        records: i64,
        /// What differs, the blocking findings first.
        findings: Vec<LinkFinding>,
    }

    /// Something that an operator should know before a switch.
    struct LinkFinding {
        /// `copies`, `records`, `topics`, `settings`, `groups`, `acls`, `quotas`, `users`, `schemas`, `transactions`, `fences` or `clients`.
        subject: String,
        /// Whether a switch would fail, or give a wrong result.
        is_blocking: bool,
        /// What it is, and what to do.
        text: String,
    }
}

fn finding(is_blocking: bool, subject: &str, text: impl Into<String>) -> LinkFinding {
    LinkFinding {
        subject: subject.to_owned(),
        is_blocking,
        text: text.into(),
    }
}

fn findings_of(response: OttlaInspectLinkResponse) -> impl Iterator<Item = LinkFinding> {
    (response.findings.into_iter()).map(|it| finding(it.is_blocking, &it.subject, it.text))
}

pub(super) async fn check(session: &mut Session<'_>, args: &Check) -> Result<Exit> {
    let (mut survey, mut findings) = compare_rest(session, &args.name).await?;
    if findings.iter().any(|it| it.is_blocking) {
        session.deadline.pause(CATCH_UP).await;
        let (earlier, later) = (findings, compare_rest(session, &args.name).await?);
        (survey, findings) = later;
        findings.retain(|it| {
            !it.is_blocking
                || earlier
                    .iter()
                    .any(|old| old.is_blocking && old.subject == it.subject)
        });
    }
    let records = compare_records(
        session,
        &survey,
        survey.link(&args.name)?,
        args.all_records,
        &mut findings,
    )
    .await?;
    findings.sort_by_key(|it| !it.is_blocking);
    let mut seen = std::collections::BTreeSet::new();
    findings.retain(|it| seen.insert(it.text.clone()));
    let is_ready = findings.iter().all(|it| !it.is_blocking);
    let mut text = String::new();
    for it in &findings {
        text += &lines!(
            "{} ({}): {}\n",
            if it.is_blocking { "problem" } else { "note" },
            it.subject,
            it.text
        );
    }
    text += &format!(
        "compared {}; {}\n",
        counted(records, "record"),
        if is_ready {
            "a switch would work"
        } else {
            "the link is not ready for a switch"
        }
    );
    output::value(
        session.output,
        &Checked {
            name: args.name.clone(),
            is_ready,
            records,
            findings,
        },
        &text,
    )?;
    Ok(if is_ready { Exit::Ok } else { Exit::Failed })
}

/// The inner error says why the broker cannot ask the source.
async fn inspect(
    session: &mut Session<'_>,
    broker: Option<i32>,
    request: &OttlaInspectLinkRequest,
) -> Result<Result<OttlaInspectLinkResponse, String>, Failure> {
    let deadline = session.admin.cluster().now().after_ms(ANSWER_MS);
    match session
        .deadline
        .suspended(session.admin.inspect_link(broker, request, deadline))
        .await
    {
        Err(client::Error::Server {
            code: ErrorCode::INVALID_REQUEST,
            message,
            ..
        }) => Ok(Err(message.to_string())),
        answer => answer
            .map(Ok)
            .map_err(|it| Failure::client("checking the link", &it)),
    }
}

async fn compare_rest(
    session: &mut Session<'_>,
    name: &str,
) -> Result<(Survey, Vec<LinkFinding>), Failure> {
    let survey = session.survey().await?;
    let link = survey.link(name)?;
    let status = survey.status(link);
    if status.copies == 0 && !status.topics.is_empty() {
        let why = format!(
            "the link {name} has handed all its topics over, so no switch is left to check"
        );
        return Err(
            Failure::new(Exit::Precondition, why).next("`ottla link status` shows what remains; during a failback, check the link NAME-back of the former primary")
        );
    }
    let request = OttlaInspectLinkRequest {
        link_id: link.link.id,
        subject: Subject::Rest as i8,
        ..Default::default()
    };
    let mut findings = match inspect(session, None, &request).await? {
        Ok(response) => Vec::from_iter(findings_of(response)),
        Err(why) => vec![finding(true, "copies", why)],
    };
    findings.extend(of_status(&status));
    Ok((survey, findings))
}

fn of_status(status: &LinkStatus) -> Vec<LinkFinding> {
    let mut findings = Vec::from_iter(status.problems.iter().map(|it| finding(true, "copies", it)));
    findings.extend(
        status
            .objections
            .iter()
            .map(|it| finding(true, "topics", &it.why)),
    );
    findings.extend(
        status
            .doubt
            .iter()
            .map(|it| finding(false, "transactions", it)),
    );
    let copies = || status.topics.iter().filter(|it| !it.is_switched());
    let late = copies().filter(|it| {
        status.problems.is_empty() && it.loss_ms().is_none_or(|it| it > 2 * CURRENT_MS)
    });
    let direct = copies().filter(|it| it.has_direct_producers);
    let deleted = copies().filter(|it| it.is_deleted_at_source);
    let kinds = [
        (
            true,
            "copies",
            "the link has not caught up with",
            Vec::from_iter(late),
        ),
        (
            false,
            "clients",
            "producers write at the source to",
            Vec::from_iter(direct),
        ),
        (
            false,
            "topics",
            "the source has deleted",
            Vec::from_iter(deleted),
        ),
    ];
    for (is_blocking, subject, what, topics) in kinds.into_iter().filter(|it| !it.3.is_empty()) {
        let names = Vec::from_iter(topics.iter().map(|it| it.topic.clone()));
        findings.push(finding(
            is_blocking,
            subject,
            format!("{what} {}", some(&names)),
        ));
    }
    if status.topics.is_empty() {
        findings.push(finding(true, "topics", "the link has no topics"));
    }
    findings
}

fn stretches(start: i64, end: i64, takes_all: bool) -> Vec<(i64, i64)> {
    if takes_all || end - start <= STRETCHES * STRETCH_OFFSETS {
        return vec![(start, end)];
    }
    let last = end - STRETCH_OFFSETS;
    let firsts = (0..STRETCHES - 1).map(|it| start + (last - start) / (STRETCHES - 1) * it);
    firsts
        .chain([last])
        .map(|it| (it, it + STRETCH_OFFSETS))
        .collect()
}

/// Returns how many records it has compared.
async fn compare_records(
    session: &mut Session<'_>,
    survey: &Survey,
    link: &ListedLink,
    takes_all: bool,
    findings: &mut Vec<LinkFinding>,
) -> Result<i64, Failure> {
    let compared = link
        .topics
        .values()
        .filter(|it| !it.linked.is_gone && !it.linked.phase.is_switched());
    let compared = std::collections::BTreeSet::from_iter(compared.map(|it| it.id));
    let mut work = BTreeMap::<i32, Vec<InspectedRange>>::new();
    for ((topic_id, partition), (broker, report)) in survey.leaders(link.link.id) {
        if compared.contains(&topic_id) && (0..report.end).contains(&report.log_start) {
            let ranges = stretches(report.log_start, report.end, takes_all).into_iter();
            work.entry(broker)
                .or_default()
                .extend(ranges.map(|(from, to)| InspectedRange {
                    topic_id,
                    partition,
                    from,
                    to,
                }));
        }
    }
    let (mut records, mut line) = (0, StatusLine::new());
    for (broker, mut rest) in work {
        while !rest.is_empty() {
            line.show(|| format!("compared {}", counted(records, "record")));
            let ranges = rest.split_off(rest.len().saturating_sub(RANGES_MAX));
            let request = OttlaInspectLinkRequest {
                link_id: link.link.id,
                subject: Subject::Records as i8,
                ranges,
                ..Default::default()
            };
            let response = match inspect(session, Some(broker), &request).await? {
                Ok(response) => response,
                Err(why) => {
                    findings.push(finding(true, "copies", why));
                    return Ok(records);
                }
            };
            for (range, result) in request.ranges.into_iter().zip(&response.ranges) {
                records += result.records;
                rest.extend(
                    (0..range.to)
                        .contains(&result.next)
                        .then_some(InspectedRange {
                            from: result.next,
                            ..range
                        }),
                );
            }
            findings.extend(findings_of(response));
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_has_both_ends_of_a_partition() {
        let sample = stretches(7, 1_000_000, false);
        assert_eq!((sample.len(), sample[0].0, sample[7].1), (8, 7, 1_000_000));
        assert_eq!(stretches(7, 1_000, false), [(7, 1_000)]);
    }
}
