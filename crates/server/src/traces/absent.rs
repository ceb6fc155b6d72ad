//! A build without the feature `otlp` sends no traces, and says so if it is asked for them.

use anyhow::Result;
use broker::monitor::Monitor;
use env_tokio::TokioEnv;
use types::BrokerId;

use super::Variables;

pub(crate) enum TracesConfig {}

impl TracesConfig {
    /// This is no error, because platforms set the variable for all their programs.
    pub fn from_environment() -> Result<Option<TracesConfig>> {
        if let Some((name, _)) = Variables::of_process().endpoint() {
            tracing::warn!(
                event = "config_warning",
                "{name} has no effect, because this build sends no traces: build it with `--features otlp`, \
                 or set OTEL_TRACES_EXPORTER=none"
            );
        }
        Ok(None)
    }
}

pub(crate) enum Exporter {}

impl Exporter {
    pub fn start(config: TracesConfig, _: BrokerId) -> Result<Exporter> {
        match config {}
    }

    pub fn follow(&self, _: &Monitor<TokioEnv>) {
        match *self {}
    }
}
