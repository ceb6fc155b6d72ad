//! `ottla link`

mod abandon;
mod check;
mod define;
mod reverse;
mod show;
mod switch;
mod tail;
mod turn;

use std::time::Duration;

use admin::connect::{Connect, Deadline};
use admin::exit::{Exit, Failure};
use admin::link::Survey;
use admin::output::Output;
use anyhow::Result;
use clap::{Args, Subcommand};
use client::{Admin, Error};
use env_tokio::TokioEnv;
use metadata::links::Action;
use protocol::{OttlaAlterLinkRequest, OttlaAlterLinkResponse, Str};
use types::ErrorCode;

pub use self::abandon::Abandoned;
pub use self::check::Checked;
pub use self::define::{Deleted, Plan};
pub use self::reverse::Reversed;

const POLL: Duration = Duration::from_millis(100);

/// Copy topics from Kafka or Ottla at the same offsets, and take them over.
///
/// Connect to the cluster that gets the copies.
#[derive(Debug, Args)]
pub struct LinkArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Create(define::Create),
    List(show::List),
    Status(show::Status),
    Check(check::Check),
    Alter(define::Alter),
    Forward(define::Forward),
    Promote(switch::Promote),
    MoveGroup(switch::MoveGroup),
    Failover(switch::Failover),
    Reverse(reverse::Reverse),
    Abandon(abandon::Abandon),
    Resume(switch::Resume),
    Delete(define::Delete),
}

pub fn run(args: &LinkArgs, output: Output) -> Result<Exit> {
    args.connect.ask(async |admin, deadline| {
        let it = &mut Session {
            admin,
            deadline,
            output,
        };
        match &args.command {
            Command::Create(args) => define::create(it, args).await,
            Command::List(_) => show::list(it).await,
            Command::Status(args) => show::status(it, args).await,
            Command::Alter(args) => define::alter(it, args).await,
            Command::Forward(args) => define::forward(it, args).await,
            Command::Promote(args) => switch::promote(it, args).await,
            Command::MoveGroup(args) => switch::move_group(it, args).await,
            Command::Failover(args) => switch::failover(it, args).await,
            Command::Check(args) => check::check(it, args).await,
            Command::Reverse(reverse) => reverse::reverse(it, &args.connect, reverse).await,
            Command::Abandon(args) => abandon::abandon(it, args).await,
            Command::Resume(args) => switch::resume(it, args).await,
            Command::Delete(args) => define::delete(it, args).await,
        }
    })
}

struct Session<'a> {
    admin: &'a mut Admin<TokioEnv>,
    deadline: &'a Deadline,
    output: Output,
}

fn request(action: Action, name: &str, items: &[String]) -> OttlaAlterLinkRequest {
    OttlaAlterLinkRequest {
        name: name.into(),
        action: action as i8,
        items: items.iter().map(Str::from).collect(),
        ..Default::default()
    }
}

impl Session<'_> {
    async fn survey(&mut self) -> Result<Survey, Failure> {
        self.deadline.suspended(Survey::take(self.admin)).await
    }

    /// Sends the request until a controller has decided on it.
    async fn order(
        &mut self,
        request: &OttlaAlterLinkRequest,
    ) -> Result<OttlaAlterLinkResponse, Failure> {
        let mut backoff = client::cluster::Backoff::new(self.admin.cluster().deadline());
        let error = loop {
            match self
                .deadline
                .suspended(self.admin.alter_link(request))
                .await
            {
                Ok(response) => return Ok(response),
                // A link refuses a topic that it does not have with a code that is retriable elsewhere.
                Err(error)
                    if !error.is_retriable()
                        || error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) =>
                {
                    break error;
                }
                Err(error) => {
                    if let Err(error) = self.admin.cluster().pause(&mut backoff, error).await {
                        break error;
                    }
                }
            }
        };
        let failure = Failure::client(&format!("link {}", request.name), &error);
        // These messages say what to do.
        Err(match error {
            Error::Server {
                code, message: why, ..
            } if !why.is_empty() && failure.exit != Exit::NotAuthorised => match code {
                ErrorCode::POLICY_VIOLATION | ErrorCode::DUPLICATE_RESOURCE => {
                    Failure::new(Exit::Precondition, why)
                }
                _ => Failure::new(failure.exit, why),
            },
            _ => failure,
        })
    }

    /// Looks until the cluster is as wanted, and all responding brokers know that. Nodes may fail meanwhile.
    /// After `limit`, it returns the last survey, and `false`.
    async fn wait(
        &mut self,
        limit: Duration,
        mut is_wanted: impl FnMut(&Survey) -> bool,
    ) -> Result<(Survey, bool), Failure> {
        let (began, mut reached) = (self.admin.cluster().now(), None);
        loop {
            let deadline = self.deadline;
            let survey = self.survey().await;
            let now = self.admin.cluster().now();
            let is_late = now.since(began) > limit;
            match survey {
                Ok(survey) if is_wanted(&survey) => {
                    let (slowest, fastest) = survey.metadata_offsets;
                    let (offset, at) = *reached.get_or_insert((fastest, now));
                    if slowest >= offset || now.since(at) > 20 * POLL {
                        return Ok((survey, true));
                    }
                }
                survey if is_late => return survey.map(|it| (it, false)),
                Err(failure) if failure.exit != Exit::Unreachable => return Err(failure),
                _ => {}
            }
            deadline
                .pause((now.since(began) / 20).clamp(POLL / 4, 10 * POLL))
                .await;
        }
    }
}
