//! `ottla group describe`

use admin::completion;
use admin::exit::{Exit, Failure, Tally};
use admin::group::share::{SHARE, given_up_text};
use admin::group::show::{DescribedGroup, describe_one, uncommitted};
use admin::output::{self, Output, command, lines, printable, table, tell};
use admin::topic::nearest;
use anyhow::Result;
use clap::Args;
use client::Admin;
use env_tokio::TokioEnv;
use protocol::Str;

/// Show groups with their members, committed offsets and lag.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ottla group describe
  ottla group describe billing shipping --output json
  ottla group describe billing --output json | jq '.[].lag'

Replaces: kafka-consumer-groups.sh --describe")]
pub(super) struct Describe {
    /// Groups [default: all].
    #[arg(value_name = "GROUP", add = completion::groups())]
    groups: Vec<String>,
}

pub(super) async fn describe(
    admin: &mut Admin<TokioEnv>,
    args: &Describe,
    output: Output,
) -> Result<Exit> {
    let ids: Vec<Str> = match args.groups.is_empty() {
        true => {
            let all = admin::group::list::groups(admin, &[], &[]).await?;
            all.iter().map(|group| Str::from(&group.group)).collect()
        }
        false => args.groups.iter().map(Str::from).collect(),
    };
    let mut tally = Tally::about(&args.groups);
    let mut described = Vec::new();
    for (id, result) in admin.describe_groups(&ids).await {
        match result {
            Ok(group) => {
                tally.done();
                let group = describe_one(admin, &group, &mut tally).await;
                described.extend(tally.unless_deleted(group)?);
            }
            Err(error) => {
                let mut failure = Failure::client(&format!("group {id}"), &error);
                if failure.exit == Exit::NotFound && !args.groups.is_empty() {
                    failure.next = did_you_mean(admin, &id).await.or(failure.next);
                }
                tally.failed(&failure);
            }
        }
    }
    let text: Vec<String> = described.iter().map(|group| text(group, output)).collect();
    output::list_as(output, &described, &text.join("\n"))?;
    for group in described.iter().filter(|_| output.is_text()) {
        if let count @ 1.. = uncommitted(admin, group).await {
            tell!(
                "the lag of group {} leaves out {} without a committed offset; `ottla topic offsets` shows their records",
                group.group,
                output::counted(count, "partition")
            );
        }
    }
    if output.is_text() && described.iter().any(|it| it.group_type == SHARE) {
        tell!(
            "in a share group, records after COMMITTED can be finished; `ottla group share describe` shows the others"
        );
    }
    Ok(tally.exit())
}

/// Names the group that is most similar to one that does not exist.
async fn did_you_mean(admin: &mut Admin<TokioEnv>, id: &str) -> Option<String> {
    let known = admin::group::list::groups(admin, &[], &[]).await.ok()?;
    let near = nearest(id, known.iter().map(|it| it.group.as_str()))?;
    Some(format!(
        "did you mean {}? `ottla group list` shows all groups",
        command!("{}", near)
    ))
}

fn text(group: &DescribedGroup, output: Output) -> String {
    let mut text = lines!(
        "group:        {}\ntype:         {}\nstate:        {}\n",
        printable(&group.group),
        group.group_type,
        group.state
    );
    if let Some(assignor) = &group.assignor {
        text.push_str(&lines!("assignor:     {assignor}\n"));
    }
    if let Some(cause) = &group.last_rebalance {
        text.push_str(&lines!("rebalanced:   {cause}\n"));
    }
    if let Some(coordinator) = group.coordinator {
        text.push_str(&format!("coordinator:  {coordinator}\n"));
    }
    text.push_str(&format!(
        "members:      {}\nlag:          {}\n",
        group.members.len(),
        group.lag
    ));
    if let Some(given_up) = given_up_text(&group.given_up) {
        text.push_str(&lines!("given up:     {given_up}\n"));
    }
    if !group.partitions.is_empty() {
        text.push('\n');
        text.push_str(&table(output, &group.partitions));
    }
    if !group.members.is_empty() {
        text.push('\n');
        text.push_str(&table(output, &group.members));
    }
    text
}
