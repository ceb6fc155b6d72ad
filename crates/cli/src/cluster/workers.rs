//! The options that name the workers of Connect, for the commands that check their tasks.

use std::path::PathBuf;

use admin::connect::target::Target;
use admin::exit::{Exit, Failure};
use admin::output::lines;
use clap::Args;
use connect_http::Workers;

#[derive(Debug, Args)]
pub(crate) struct WorkerOptions {
    /// Workers of Connect, whose tasks are checked [env: OTTLA_CONNECT_URL].
    #[arg(
        long,
        value_name = "URL,...",
        help_heading = "Connection",
        display_order = 908
    )]
    connect_url: Option<String>,
    /// PEM file with the authorities of their certificates [env: OTTLA_CONNECT_CA].
    #[arg(
        long,
        value_name = "FILE",
        requires = "connect_url",
        help_heading = "Connection",
        display_order = 909
    )]
    connect_ca: Option<PathBuf>,
}

impl WorkerOptions {
    /// `--profile` hides the variables, which are about another cluster.
    pub fn named(&self, target: &Target) -> Result<Option<Workers>, Failure> {
        let workers = match &self.connect_url {
            Some(urls) => Workers::new(urls, self.connect_ca.as_deref()).map(Some),
            None if target.profile.is_some() => Ok(None),
            None => Workers::of_variables(),
        };
        workers.map_err(|error| Failure::lines(Exit::Usage, lines!("{error:#}")))
    }
}
