//! The registry itself. Any number of processes can run it against one cluster.
//!
//! The state is a fenced table ([`client::table`]) in the topic [`TOPIC`]. A known id is answered
//! from memory. Every other answer first reads the topic to its end.
//!
//! | Module | Content |
//! |---|---|
//! | `routes` | finds the handler of a request, and checks the caller's rights |
//! | `reads`, `register`, `import`, `delete`, `settings` | the handlers |
//! | `analysis` | parses and compares schemas, away from the threads that run tasks |
//! | `cache` | keeps parsed schemas, within a budget |
//! | `submission`, `contract` | the body of a request, and its metadata |
//! | `state`, `records` | what is in memory, and what is in the topic |
//! | `catalog` | moves schemas between clusters, for backups |
//! | `validation` | checks the records that a broker receives |
//!
//! Invariants:
//! * An id never means two schemas, also after deletion and compaction.
//! * Every process finds a registration once it is acknowledged.
//! * Changes are linearizable.
//! * No stored reference names a version that is not stored.

mod analysis;
mod cache;
mod call;
mod catalog;
mod contract;
mod delete;
mod import;
mod problem;
mod reads;
mod records;
mod register;
mod rights;
mod routes;
mod settings;
mod state;
mod status;
mod submission;
mod validation;

use std::sync::Arc;
use std::time::Duration;

use client::table::{Entry, Table, TableOptions};
use client::{Admin, Client, ErrorCode};
use env::{Clock, Env, Mono};
use futures_util::future::BoxFuture;
use schema::SCHEMA_BYTES_MAX;
use tokio::sync::Mutex;

use self::cache::Cache;
use self::problem::{Code, Problem};
use self::records::{Change, Key};
use self::state::State;
use self::status::Counters;
use crate::{Request, Response, Transport};

pub use self::cache::PARSED_BYTES_MAX;
pub use self::call::check_subject;
pub use self::catalog::{Catalog, Merge};
pub use self::rights::{Rights, Unrestricted, resource_of, topic_of};
pub use self::settings::check_setting;
pub use self::status::Status;
pub use self::validation::Rejection;

/// The topic that stores the schemas.
pub const TOPIC: &str = "_schemas";
/// The transactional id that all writers of the topic share.
pub const TRANSACTIONAL_ID: &str = "ottla-schemas";
/// The group in which Confluent's registry and Karapace elect their writer.
pub const FOREIGN_GROUP: &str = "schema-registry";
/// The largest request and the largest record. Escaping makes a schema longer than its text.
pub const BODY_BYTES_MAX: usize = 4 * SCHEMA_BYTES_MAX;

/// How long a finding that no other registry runs stays valid.
const OWNER_CHECK_PERIOD: Duration = Duration::from_secs(2);

/// How long the transaction of a [`Merge`] may take.
const MERGE_TIMEOUT: Duration = Duration::from_secs(60);

/// How the service creates its topic, and how much it keeps in memory.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ServiceOptions {
    /// The number of replicas; `None` for the cluster's default.
    pub replication_factor: Option<i16>,
    /// More settings of the topic.
    pub topic_configs: Vec<(String, String)>,
    /// The budget of parsed schemas; `None` for [`PARSED_BYTES_MAX`].
    pub parsed_bytes_max: Option<usize>,
}

/// A running registry. Clones share it, and it ends with the last clone.
#[derive(Clone)]
pub struct Service<E: Env> {
    env: E,
    client: Client<E>,
    table: Table<E, State>,
    owner_check: Arc<Mutex<OwnerCheck<E>>>,
    counters: Arc<Counters>,
    cache: Arc<Cache>,
}

struct OwnerCheck<E: Env> {
    admin: Admin<E>,
    found_none: Option<Mono>,
}

/// The changes that a request makes, and its result.
type Decision<T> = Result<(Vec<Change>, T), Problem>;

impl<E: Env> Service<E> {
    /// Starts to load the schemas in the background, and creates the topic if it is missing. Each
    /// wait for the cluster takes at most the client's timeout.
    #[must_use]
    pub fn start(client: &Client<E>, options: ServiceOptions) -> Service<E> {
        let (client, table) = table_of(client, &options);
        Service {
            env: client.env().clone(),
            table: Table::open(&client, table),
            owner_check: Arc::new(Mutex::new(OwnerCheck {
                admin: client.admin(),
                found_none: None,
            })),
            counters: Arc::default(),
            cache: Arc::new(Cache::new(
                options.parsed_bytes_max.unwrap_or(PARSED_BYTES_MAX),
            )),
            client,
        }
    }

    /// Answers a request of a caller with these rights. If the call is cancelled, its change is
    /// made completely or not at all.
    pub async fn handle(&self, request: &Request, rights: &dyn Rights) -> Response {
        match routes::route(self, request, rights).await {
            Ok(body) => Response { status: 200, body },
            Err(problem) => problem.into(),
        }
    }

    /// Whether a broker may append records with these keys from another producer. Confluent's
    /// registry writes a record without an effect before it joins its group, and then owns the
    /// topic. Returns `None` if the group's coordinator does not answer.
    pub async fn admits_foreign(&self, keys: &[Vec<u8>]) -> Option<bool> {
        if keys.iter().all(|it| Key::decode(it) == Ok(Key::Ignored)) {
            return Some(true);
        }
        self.has_other_owner(Duration::ZERO).await.ok()
    }

    /// Looks at a state that has every acknowledged change.
    async fn read<T>(&self, look: impl FnOnce(&State) -> Result<T, Problem>) -> Result<T, Problem> {
        self.table.catch_up().await?;
        self.table.read(look)
    }

    /// Makes a change that needs no parsing.
    async fn change<T>(&self, decide: impl Fn(&State) -> Decision<T>) -> Result<T, Problem> {
        self.change_with(|| std::future::ready(self.table.read(&decide)))
            .await
    }

    /// Decides once without the transactional id, because most requests change nothing, and taking
    /// the id would fence another node. A change is decided again with the id.
    async fn change_with<T, F>(&self, decide: impl Fn() -> F) -> Result<T, Problem>
    where
        F: Future<Output = Decision<T>>,
    {
        self.table.catch_up().await?;
        let (changes, result) = decide().await?;
        if changes.is_empty() {
            return Ok(result);
        }
        if self.has_other_owner(OWNER_CHECK_PERIOD).await? {
            return Err(Code::Store.because(format!(
                "Another registry owns the topic {TOPIC}: the group {FOREIGN_GROUP} has members. \
                 Stop that registry, or send changes to it"
            )));
        }
        let update = self.table.update(|| {
            let decision = decide();
            async {
                let encoded = decision.await.and_then(|(changes, result)| {
                    Ok((self.table.read(|state| entries(state, &changes))?, result))
                });
                match encoded {
                    Ok((entries, result)) => (entries, Ok(result)),
                    Err(problem) => (Vec::new(), Err(problem)),
                }
            }
        });
        let result = update.await;
        self.counters.count_write(result.is_ok());
        result?
    }

    /// Another registry would write without the transactional id, and hand out the same ids.
    /// A finding that there is none may be up to `age_max` old.
    async fn has_other_owner(&self, age_max: Duration) -> Result<bool, Problem> {
        let asked = self.env.clock().mono();
        let mut check = self.owner_check.lock().await;
        if check.found_none.is_some_and(|it| it.after(age_max) > asked) {
            return Ok(false);
        }
        let timeout = check.admin.cluster().options().timeout;
        if self.env.clock().mono() >= asked.after(timeout) {
            return Err(Problem::unavailable(
                "the group coordinator does not answer",
            ));
        }
        for (_, group) in check.admin.describe_groups(&[FOREIGN_GROUP.into()]).await {
            match group {
                Ok(group) if !group.members.is_empty() => {
                    check.found_none = None;
                    return Ok(true);
                }
                Err(error) if error.code() != Some(ErrorCode::GROUP_ID_NOT_FOUND) => {
                    return Err(Problem::unavailable(error));
                }
                _ => {}
            }
        }
        check.found_none = Some(self.env.clock().mono());
        Ok(false)
    }
}

/// Calls the handlers directly, with all rights.
impl<E: Env> Transport for Service<E> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        Box::pin(async move { Ok(self.handle(&request, &Unrestricted).await) })
    }
}

/// The client and the options with which every writer opens the topic.
fn table_of<E: Env>(client: &Client<E>, options: &ServiceOptions) -> (Client<E>, TableOptions) {
    let mut config = client.config().clone();
    config.producer.request_bytes_max = BODY_BYTES_MAX;
    let mut table = TableOptions::new(TOPIC, TRANSACTIONAL_ID);
    table.topic = (table.topic)
        .config("max.message.bytes", (2 * BODY_BYTES_MAX).to_string())
        .config("unclean.leader.election.enable", "false");
    table.topic.replication_factor = options.replication_factor;
    table.topic.configs.extend(options.topic_configs.clone());
    (Client::with_config(client.env(), config), table)
}

fn entries(state: &State, changes: &[Change]) -> Result<Vec<Entry>, Problem> {
    if let Some(problem) = state.unreadable().next() {
        return Err(Code::Store.because(format!(
            "The registry makes no changes, because {problem}. Write a tombstone or a valid \
             value with the same key, as the client __admin_client"
        )));
    }
    let entries = changes.iter().flat_map(|change| {
        // Compaction compares bytes, so it would keep a record whose key is spelt differently.
        let others = state.other_spellings(&change.key).cloned();
        others.map(Entry::delete).chain([change.entry()])
    });
    Ok(entries.collect())
}
