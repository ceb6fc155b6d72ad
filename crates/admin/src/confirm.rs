//! Commands that destroy something show their plan and ask for confirmation.

use std::cell::Cell;
use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::{Context as _, Result};
use clap::Args;
use tokio::sync::oneshot;

use crate::connect::Deadline;
use crate::effect::{Effect, Excess};
use crate::exit::{Exit, Failure, Tally};
use crate::output::{self, Lines, Output, Row, tell};
use crate::stakes::Stakes;

#[derive(Clone, Debug, Args)]
pub struct Consent {
    /// Do it without asking.
    #[arg(short, long)]
    pub yes: bool,
    /// Only show what would be done.
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    #[arg(skip)]
    was_asked: Cell<bool>,
}

impl Consent {
    /// Whether to carry out the plan. Without `--yes` and `--dry-run` this shows the plan on stderr and asks.
    /// Build the plan with [`output::lines!`], so that no name breaks a line.
    ///
    /// # Errors
    /// The answer was no, or there is no terminal to ask on.
    pub async fn to(&self, plan: &str, deadline: &Deadline) -> Result<bool> {
        if self.dry_run {
            tell!("dry run: nothing was changed");
            return Ok(false);
        }
        if self.yes {
            return Ok(true);
        }
        tell!("{}", Lines(plan.trim_end()));
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            let text =
                "nothing was changed: this needs confirmation, and there is no terminal to ask on";
            return Err(Failure::new(Exit::Precondition, text)
                .next("`--yes` confirms, `--dry-run` only shows the plan")
                .into());
        }
        ask("Continue? [y/N] ", deadline).await?;
        self.was_asked.set(true);
        Ok(true)
    }

    /// Whether a person has read the plan. Then it is old: make it again, and call [`Consent::again`].
    pub fn was_asked(&self) -> bool {
        self.was_asked.get()
    }

    /// Fails if the action would hit other objects than were shown. If only the harm has grown, it asks once more.
    pub async fn again(&self, shown: &Effect, now: &Effect, deadline: &Deadline) -> Result<()> {
        match now.beyond(shown) {
            None => Ok(()),
            Some(Excess::More(what)) => {
                tell!("{what}");
                ask("Continue, even if that grows further? [y/N] ", deadline).await
            }
            Some(other) => Err(Failure::from(other)
                .next("run the command again to see the new plan")
                .into()),
        }
    }

    /// Whether to make a change that may be harmless. It asks only if records are at stake, and shows them even with `--yes`.
    pub async fn to_lose(&self, stakes: &Stakes, deadline: &Deadline) -> Result<bool> {
        if stakes.losses.is_empty() {
            return Ok(!self.dry_run);
        }
        let plan = stakes.plan();
        if self.yes || self.dry_run {
            tell!("{}", Lines(plan.trim_end()));
        }
        self.to(&plan, deadline).await
    }

    /// Prints what was done. Whoever has just confirmed the same table on this terminal reads "done" instead.
    pub fn report<R: Row>(&self, output: Output, rows: &[R], tally: &Tally) -> Result<()> {
        let is_known = self.was_asked.get() && tally.exit() == Exit::Ok;
        if is_known && output.is_text() && io::stdout().is_terminal() {
            return output::value(output, &(), "done");
        }
        output::outcome(output, rows)
    }
}

/// The consent for a command that can take a topic, or its records, from a part that needs it.
#[derive(Clone, Debug, Args)]
pub struct Forcible {
    #[command(flatten)]
    pub consent: Consent,
    /// Go ahead even if the cluster or a running application needs the topic.
    #[arg(long)]
    force: bool,
}

impl Forcible {
    /// Fails if a topic is needed. `--yes` does not override that, because scripts always give it.
    pub fn check(&self, stakes: &Stakes) -> Result<(), Failure> {
        if !self.force && !self.consent.dry_run {
            return stakes.check_needs();
        }
        for need in &stakes.needs {
            tell!("warning: {need}");
        }
        Ok(())
    }

    /// As [`Consent::again`]. It also fails if a topic is needed by now.
    pub async fn again(&self, shown: &Stakes, now: &Stakes, deadline: &Deadline) -> Result<()> {
        if !self.force {
            now.check_needs()?;
        }
        self.consent
            .again(&shown.effect(), &now.effect(), deadline)
            .await
    }
}

/// Fails unless the answer is yes.
async fn ask(question: &str, deadline: &Deadline) -> Result<()> {
    let answer = deadline.while_asking(answer(question)).await?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::new(Exit::Precondition, "nothing was changed: not confirmed").into()),
    }
}

/// Asks on the terminal. The read blocks, so it has its own thread, and the command can handle signals meanwhile.
async fn answer(question: &str) -> Result<String> {
    let mut line = Line { is_open: true };
    let mut err = io::stderr().lock();
    write!(err, "{question}")?;
    err.flush()?;
    drop(err);
    let (sender, receiver) = oneshot::channel();
    let read = move || {
        let mut answer = String::new();
        let read = io::stdin().lock().read_line(&mut answer);
        // An interrupted command no longer waits for the answer.
        let _ = sender.send(read.map(|_| answer));
    };
    let spawned = std::thread::Builder::new()
        .name("answer".to_owned())
        .spawn(read);
    spawned.context("cannot start a thread")?;
    let answer = receiver.await.context("cannot read the answer")??;
    line.is_open = !answer.ends_with('\n');
    Ok(answer)
}

/// The line of a question. The next message starts on a new line, even if nobody pressed Enter.
struct Line {
    is_open: bool,
}

impl Drop for Line {
    fn drop(&mut self) {
        if self.is_open {
            tell!("");
        }
    }
}
