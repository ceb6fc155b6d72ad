//! Gives each client of a scenario its machine.

use std::sync::Arc;

use world::{NodeId, SimEnv, World};

use super::{
    Client, admin, audit, consume, group, health, hostile, operator, produce, table, team,
};
use crate::cluster::has_full_disk;
use crate::history::{History, Needs};
use crate::scenario::Scenario;

/// How long a client waits for an answer, in ms of its own clock.
const PATIENCE_MS: u64 = 3_000;
/// The same for the client that reads everything back.
const AUDIT_PATIENCE_MS: u64 = 5_000;

struct Clients<'a> {
    world: &'a mut World,
    history: &'a History,
    scenario: Arc<Scenario>,
    patience_ms: u64,
    nodes: Vec<NodeId>,
}

impl<'a> Clients<'a> {
    fn new(
        world: &'a mut World,
        scenario: &Scenario,
        history: &'a History,
        patience_ms: u64,
    ) -> Self {
        Clients {
            world,
            history,
            scenario: Arc::new(scenario.clone()),
            patience_ms,
            nodes: Vec::new(),
        }
    }

    /// Adds a client. Each of its processes runs `body`, with the number of earlier processes.
    fn add<F>(
        &mut self,
        name: String,
        needs: Needs,
        body: impl Fn(Client, u64) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let (history, scenario, patience_ms) = (
            self.history.clone(),
            self.scenario.clone(),
            self.patience_ms,
        );
        history.register(&name);
        history.needs(&name, needs);
        let node = self.world.add_node(&name.clone(), move |env: SimEnv| {
            let process = u64::from(env.earlier_processes());
            let client = Client {
                env,
                name: name.clone(),
                history: history.clone(),
                scenario: scenario.clone(),
                patience_ms,
            };
            history.register(&name);
            let body = body(client, process);
            async move {
                body.await;
                std::future::pending::<()>().await;
            }
        });
        self.nodes.push(node);
    }
}

/// Adds the client that reads everything back.
pub fn add_auditor(world: &mut World, scenario: &Scenario, history: &History) -> NodeId {
    let mut clients = Clients::new(world, scenario, history, AUDIT_PATIENCE_MS);
    clients.add("auditor".to_owned(), Needs::Metadata, |client, _| {
        audit::run(client)
    });
    clients.nodes[0]
}

/// Adds all other clients. Faults name them by their place in the result.
pub fn add_clients(world: &mut World, scenario: &Scenario, history: &History) -> Vec<NodeId> {
    let mut clients = Clients::new(world, scenario, history, PATIENCE_MS);
    let name_of = |index: usize| scenario.topics[index].name.clone();
    for (number, spec) in scenario.producers.iter().enumerate() {
        let (spec, topic) = (spec.clone(), name_of(spec.topic));
        let needs = Needs::Topic(topic.clone());
        clients.add(format!("producer-{number}"), needs, move |client, _| {
            produce::run(client, spec.clone(), topic.clone())
        });
    }
    for (number, spec) in scenario.consumers.iter().enumerate() {
        let (spec, topic) = (spec.clone(), name_of(spec.topic));
        let needs = Needs::Topic(topic.clone());
        clients.add(format!("consumer-{number}"), needs, move |client, _| {
            consume::run(client, spec.clone(), topic.clone())
        });
    }
    for spec in &scenario.groups {
        for number in 0..spec.members + u32::from(spec.fixed && spec.has_twin) {
            let (spec, topic) = (spec.clone(), name_of(spec.topic));
            let name = format!("{}-member-{number}", spec.id);
            history.await_recovery(&name);
            let needs = Needs::GroupsAnd(topic.clone());
            clients.add(name, needs, move |client, _| {
                group::run(client, spec.clone(), number, topic.clone())
            });
        }
    }
    for (number, spec) in scenario.admins.iter().enumerate() {
        let (name, spec) = (format!("admin-{number}"), spec.clone());
        clients.add(name, Needs::Everything, move |client, process| {
            admin::run(client, spec.clone(), process)
        });
    }
    for (number, spec) in scenario.hostiles.iter().enumerate() {
        let (name, spec) = (format!("hostile-{number}"), spec.clone());
        clients.add(name, Needs::Everything, move |client, _| {
            hostile::run(client, spec.clone())
        });
    }
    for (number, spec) in scenario.explorers.iter().enumerate() {
        let (name, spec) = (format!("explorer-{number}"), spec.clone());
        clients.add(name, Needs::Everything, move |client, _| {
            super::explorer::run(client, spec.clone())
        });
    }
    if has_full_disk(scenario) {
        clients.add("janitor".to_owned(), Needs::Everything, |client, _| {
            admin::clean_up(client)
        });
    }
    let topics = scenario.topics.clone();
    clients.add("preparer".to_owned(), Needs::Metadata, move |client, _| {
        admin::prepare(client, topics.clone())
    });
    for spec in &scenario.teams {
        for number in 0..spec.members {
            let (spec, topic) = (spec.clone(), name_of(spec.topic));
            let name = format!("{}-member-{number}", spec.id);
            let needs = Needs::GroupsAnd(topic.clone());
            history.await_recovery(&name);
            clients.add(name, needs, move |client, process| {
                team::run(client, spec.clone(), number, topic.clone(), process)
            });
        }
    }
    for (number, spec) in scenario.tables.iter().enumerate() {
        let spec = spec.clone();
        clients.add(
            format!("table-{number}"),
            Needs::Everything,
            move |client, process| table::run(client, spec.clone(), process),
        );
    }
    if let Some(spec) = scenario.operator.clone() {
        clients.add("operator".to_owned(), Needs::Metadata, move |client, _| {
            operator::run(client, spec.clone())
        });
    }
    for (name, role) in scenario.pipeline.iter().flat_map(|it| it.clients()) {
        clients.add(name, Needs::Everything, move |client, _| async move {
            super::pipeline::run(&client, role).await;
            client.history.finish(&client.name);
        });
    }
    for (name, role) in scenario.queue.iter().flat_map(|it| it.clients()) {
        clients.add(name, Needs::Everything, move |client, _| async move {
            super::queue::run(&client, role).await;
            client.history.finish(&client.name);
        });
    }
    for name in scenario
        .tenants
        .iter()
        .flat_map(|_| super::tenants::CLIENTS)
    {
        clients.add(name.to_owned(), Needs::Everything, |client, _| {
            super::tenants::run(client)
        });
    }
    history.await_recovery("health");
    clients.add("health".to_owned(), Needs::Metadata, |client, _| {
        health::run(client)
    });
    clients.nodes
}
