//! Starts and ends the tasks of each link, as the metadata change.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::links::{LinkHost, LinkRunner, Preview, Produce};
use client::any_env::AnyEnv;
use env::{Env, Mutex};
use futures_util::future::BoxFuture;
use metadata::Image;
use metadata::links::Subject;
use protocol::ottla_describe_links_response::LinkReport;
use protocol::{OttlaAlterLinkRequest, OttlaInspectLinkRequest, OttlaInspectLinkResponse};
use types::{ErrorCode, Uuid};

use crate::Sources;
use crate::copy::Copier;
use crate::site::Site;
use crate::steward::Steward;

/// The links of one node. Give it to the node in [`broker::program::Process`].
pub struct Runner {
    env: AnyEnv,
    sources: Arc<dyn Sources>,
    links: Mutex<BTreeMap<Uuid, Running>>,
}

struct Running {
    copier: Copier,
    steward: Option<Steward>,
}

/// Ends all tasks when the node stops.
struct Stopper(Arc<Runner>);

impl Drop for Stopper {
    fn drop(&mut self) {
        self.0.links.lock().clear();
    }
}

impl Runner {
    pub fn new(env: &impl Env, sources: Arc<dyn Sources>) -> Runner {
        Runner {
            env: AnyEnv::of(env),
            sources,
            links: Mutex::default(),
        }
    }

    fn site(&self, host: Arc<dyn LinkHost>, link: Uuid) -> Site {
        Site {
            env: self.env.clone(),
            host,
            sources: self.sources.clone(),
            link,
        }
    }

    fn follow(&self, host: &Arc<dyn LinkHost>, image: &Image) {
        // Two stewards can overlap for a moment. The controller and the coordinators refuse late steps.
        let first = image.brokers().find(|it| it.is_active());
        let is_steward = first.is_some_and(|it| it.id == image.node_id());
        let mut links = self.links.lock();
        links.retain(|id, _| image.links().get(*id).is_some());
        for link in image.links().all() {
            let site = self.site(host.clone(), link.id);
            let running = links.entry(link.id).or_insert_with(|| Running {
                copier: Copier::start(&site),
                steward: None,
            });
            running.copier.follow(image);
            if is_steward != running.steward.is_some() {
                running.steward = is_steward.then(|| Steward::start(&site));
            }
        }
    }
}

impl LinkRunner for Runner {
    fn run(self: Arc<Self>, host: Arc<dyn LinkHost>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let (runner, mut images) = (Stopper(self), host.images());
            loop {
                let image = images.borrow_and_update().clone();
                runner.0.follow(&host, &image);
                if images.changed().await.is_err() {
                    return;
                }
            }
        })
    }

    fn preview(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaAlterLinkRequest,
    ) -> BoxFuture<'_, Result<Preview, String>> {
        Box::pin(crate::preview::look(self.site(host, Uuid::ZERO), request))
    }

    fn vet(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaAlterLinkRequest,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(crate::vet::step(self.site(host, Uuid::ZERO), request))
    }

    fn inspect(
        &self,
        host: Arc<dyn LinkHost>,
        request: OttlaInspectLinkRequest,
    ) -> BoxFuture<'_, Result<OttlaInspectLinkResponse, String>> {
        let site = self.site(host, request.link_id);
        if request.subject != Subject::Commits as i8 {
            return Box::pin(crate::check::answer(site, request));
        }
        let links = self.links.lock();
        let copier = links.get(&request.link_id).map(|it| &it.copier);
        let known = Vec::from_iter(request.ranges.iter().map(|it| copier?.recall(it)));
        Box::pin(
            async move { Ok(crate::copy::commits::answer(&site, &request.ranges, known).await) },
        )
    }

    fn forward(&self, produce: Produce) {
        let links = self.links.lock();
        match links
            .values()
            .find_map(|it| it.copier.forwarder(produce.partition))
        {
            Some(forwarder) => forwarder.take(produce),
            None => produce.refuse(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }

    fn report(&self) -> Vec<LinkReport> {
        let report = |running: &Running| {
            let mut report = running.copier.report();
            if let Some(steward) = &running.steward {
                steward.add_to(&mut report);
            }
            report
        };
        self.links.lock().values().map(report).collect()
    }
}
