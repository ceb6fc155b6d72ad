//! Whether records reach the copies of links, the connectors and the groups.

use client::Admin;
use connect_http::Connector;
use env_tokio::TokioEnv;

use super::{Finding, Part, connectors, consumers, links};
use crate::cluster::if_answered;
use crate::exit::Failure;

#[derive(Default)]
pub struct Flow {
    pub findings: Vec<Finding>,
    /// What was checked, and is well.
    pub passed: Vec<(Part, String)>,
}

impl Flow {
    /// Looks at what the user may see. A part that is refused or slow becomes a finding, and the others go on.
    ///
    /// `is_reachable` is false if a broker may be dead and not fenced: each question for all brokers would wait for it.
    pub async fn ask(admin: &mut Admin<TokioEnv>, is_reachable: bool) -> Flow {
        let mut flow = Flow::default();
        if !is_reachable {
            let what = "links, transactions and groups were not checked".to_owned();
            let next = "look again when a controller is active, and each running broker answers";
            flow.add(Finding::unknown(Part::Groups, what, next));
            return flow;
        }
        let statuses = flow.attempt(admin, Part::Links, links::ask).await;
        for link in statuses.iter().flatten() {
            links::judge(link, &mut flow);
        }
        consumers::check(admin, &mut flow).await;
        flow
    }

    /// `connectors` is the response of the workers, or why there is none.
    pub fn add_connectors(&mut self, connectors: Result<Vec<Connector>, String>) {
        connectors::judge(connectors, self);
    }

    pub(super) fn add(&mut self, finding: Finding) {
        self.findings.push(finding);
    }

    /// Notes that `part` is well, unless it has a finding.
    pub(super) fn pass(&mut self, part: Part, what: String) {
        if self.findings.iter().all(|it| it.part != part) {
            self.passed.push((part, what));
        }
    }

    pub(super) async fn attempt<T>(
        &mut self,
        admin: &mut Admin<TokioEnv>,
        part: Part,
        ask: impl AsyncFnOnce(&mut Admin<TokioEnv>) -> Result<T, Failure>,
    ) -> Option<T> {
        let (why, next) = match if_answered(admin, async |it| Ok(ask(it).await)).await {
            Some(Ok(found)) => return Some(found),
            Some(Err(failure)) => (failure.message, failure.next),
            None => ("a broker has not answered in time".to_owned(), None),
        };
        let what = format!("the state of {} is unknown: {why}", part.name());
        let next = next.unwrap_or_else(|| "look again when all nodes run".to_owned());
        self.add(Finding::unknown(part, what, next));
        None
    }
}
