//! Looks regularly for what stands in the way of a switch, so that a standby's faults show before the disaster.

use futures_util::future::BoxFuture;
use protocol::Str;

use super::{Job, Objections, Round};
use crate::check::rest;

/// The pause before a finding is confirmed. The other jobs follow a change at the source in less.
const CONFIRM_MS: i64 = 8_000;

#[derive(Default)]
pub(super) struct Checks {
    /// What the last check has found.
    suspected: Vec<Str>,
}

impl Job for Checks {
    const NAME: &'static str = "checks";
    const REST_MS: i64 = 30_000;

    fn run<'a>(&'a mut self, round: &'a mut Round<'_>) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let Round {
                desk,
                source,
                image,
                link,
                rest_ms,
                ..
            } = round;
            let site = &desk.site;
            if image.links().is_finished(link) {
                desk.board.lock().blockers = None;
                desk.object(Self::NAME, Objections::new());
                return Ok(());
            }
            // The other jobs report a source that is down. The last findings hold for a failover.
            let checked = match source.open(site, link, client::Topics::All).await {
                Ok(client) => rest::compare(site, client, image, link).await.ok(),
                Err(_) => None,
            };
            let Some(findings) = checked else {
                *rest_ms = CONFIRM_MS;
                return Ok(());
            };
            let blocking = Vec::from_iter(findings.0.into_iter().filter(|it| it.is_blocking));
            let schemas = blocking.iter().filter(|it| it.subject == "schemas");
            desk.object(
                Self::NAME,
                schemas
                    .map(|it| (Str::new(), it.text.to_string()))
                    .collect(),
            );
            let found = Vec::from_iter(blocking.into_iter().map(|it| it.text));
            if !found.is_empty() {
                *rest_ms = CONFIRM_MS;
            }
            let confirmed = found.iter().filter(|it| self.suspected.contains(it));
            desk.board.lock().blockers = Some((confirmed.cloned().collect(), site.now()));
            self.suspected = found;
            Ok(())
        })
    }
}
