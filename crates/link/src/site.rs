//! This node, as the tasks of one link see it.

use std::sync::Arc;

use broker::links::LinkHost;
use client::any_env::{AnyEnv, AnyTask};
use env::{Clock, Env, Spawner, Task};
use metadata::Image;
use metadata::links::{Link, encode};
use protocol::ottla_note_link_request::Proposal;
use protocol::{MetadataRecord, OttlaNoteLinkRequest, Str};
use types::{ErrorCode, Mono, Uuid, Wall, sometimes};

use crate::Sources;

#[derive(Clone)]
pub(crate) struct Site {
    pub env: AnyEnv,
    pub host: Arc<dyn LinkHost>,
    pub sources: Arc<dyn Sources>,
    pub link: Uuid,
}

/// A task that ends when this is dropped.
pub(crate) struct Owned(AnyTask);

impl Drop for Owned {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Site {
    pub fn now(&self) -> Mono {
        self.env.clock().mono()
    }

    pub fn wall(&self) -> Wall {
        self.env.clock().wall()
    }

    pub fn ms_since(&self, earlier: Mono) -> i64 {
        ms_between(earlier, self.now())
    }

    pub async fn pause(&self, ms: i64) {
        flow::wait::pause(&self.env, ms).await;
    }

    pub fn spawn(
        &self,
        name: &'static str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Owned {
        Owned(self.env.spawner().spawn(name, work))
    }

    /// The metadata, and the link in them. If the link is deleted, this waits for the end of the task.
    pub async fn look(&self) -> (Arc<Image>, Arc<Link>) {
        let image = self.host.image();
        match image.links().get(self.link).cloned() {
            Some(link) => (image, link),
            None => std::future::pending().await,
        }
    }

    /// Stores records, and waits until this broker knows them, or for a second.
    pub async fn store(
        &self,
        records: &[MetadataRecord],
        has_them: impl Fn(&Image) -> bool,
    ) -> Result<bool, String> {
        match self.propose(records).await?.into_iter().next() {
            Some(refusal) => Err(refusal.into()),
            None => Ok(self.await_image(1_000, has_them).await),
        }
    }

    /// Waits for metadata that are as wanted, but no longer than `ms`. Returns whether they are.
    pub async fn await_image(&self, ms: i64, is_wanted: impl Fn(&Image) -> bool) -> bool {
        let mut images = self.host.images();
        let waited = async {
            if images.wait_for(|it| is_wanted(it)).await.is_err() {
                // The node stops.
                std::future::pending::<()>().await;
            }
        };
        flow::wait::within(&self.env, ms, waited).await.is_some()
    }

    /// Hands records to the controller, which takes them together. Returns why it refuses some.
    pub async fn propose(&self, records: &[MetadataRecord]) -> Result<Vec<Str>, String> {
        if records.is_empty() {
            return Ok(Vec::new());
        }
        let proposals = records.iter().map(|it| Proposal { record: encode(it) });
        let request = OttlaNoteLinkRequest {
            proposals: proposals.collect(),
            ..Default::default()
        };
        self.note(request).await
    }

    pub async fn note(&self, mut request: OttlaNoteLinkRequest) -> Result<Vec<Str>, String> {
        request.link_id = self.link;
        sometimes!(Rare: "a link hands a change to its controller");
        let noted = self.host.note(request).await;
        let noted = noted.and_then(|response| match ErrorCode(response.error_code) {
            ErrorCode::NONE => Ok(response.refusals),
            error => Err(error),
        });
        noted.map_err(|error| format!("the controller of this cluster takes no changes ({error})"))
    }
}

pub(crate) fn ms_between(earlier: Mono, later: Mono) -> i64 {
    i64::try_from(later.since(earlier).as_millis()).unwrap_or(i64::MAX)
}

/// The first few of some names, for a message.
pub(crate) fn some<T: std::fmt::Display>(names: impl IntoIterator<Item = T>) -> String {
    const SHOWN_MAX: usize = 5;
    let mut names = names.into_iter();
    let shown = Vec::from_iter(
        names
            .by_ref()
            .take(SHOWN_MAX)
            .map(|it| format!("{it:.100}")),
    );
    match names.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
