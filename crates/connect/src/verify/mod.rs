//! Compares the tables of a source with their copies in a sink, while both are written.
//!
//! A connector takes part through [`Connector::side`](crate::Connector::side): a source as an [`Original`], and a sink as a
//! [`Replica`]. Both hash their own rows, so only hashes and keys leave their systems.
//!
//! | Module | Step |
//! |---|---|
//! | `mapping` | finds the copy of each table and column |
//! | `walk` | reads both sides, at the `pace` that they bear, and collects suspects |
//! | `judge` | looks at the suspects again, once nothing is in `flight` |
//! | `repair` | has wrong rows copied again, and deletes extra ones |

mod api;
mod report;

mod mapping;
mod pair;

mod pace;
mod walk;

mod brokers;
mod flight;
mod judge;
mod repair;

use std::collections::{BTreeMap, BTreeSet};

pub use api::{
    Checksum, Column, Key, Listed, Name, Options, Original, Pending, Place, Range, Reading,
    Replica, Row, Rows, Selection, Side, Stored, Table,
};
use env::Env;
pub use report::{Difference, Kind, Outcome, Progress, Refusal};

use self::brokers::Brokers;
use self::mapping::Routes;
use self::pace::Pace;
use self::pair::Pair;
use crate::plan::Plan;
use crate::{Config, Error, Result, Str, Worker};

/// How often a table is read whose form changes each time.
const ATTEMPTS: usize = 3;

/// A connector to compare.
#[derive(Clone)]
pub enum Given {
    /// Its settings.
    Config(Config),
    /// The name under which the workers have stored it.
    Name(String),
}

/// The two connectors.
struct Ends<'a, E: Env> {
    source: Plan<'a, E>,
    sink: Plan<'a, E>,
    original: Box<dyn Original>,
    replica: Box<dyn Replica>,
}

/// One comparison.
struct Run<'a, E: Env> {
    ends: Ends<'a, E>,
    brokers: Brokers<E>,
    options: Options,
    pace: Pace<E>,
    /// The tables of the present attempt.
    pairs: Vec<Pair>,
    /// The topics of all tables that are compared.
    topics: BTreeSet<Str>,
    /// The tables to which the sink writes other topics, each with one of those, once that is known.
    foreign: Option<BTreeMap<Name, Str>>,
    progress: Progress,
    show: &'a mut dyn FnMut(&Progress),
}

impl<E: Env> Worker<E> {
    /// Compares the tables of a source with those of a sink, which can be given in either order. `cluster` names the
    /// workers that run them. No text of the result has a secret.
    ///
    /// # Errors
    /// See [`Refusal`]. An error that concerns one table is a part of its outcome.
    pub async fn verify(
        &self,
        env: &E,
        cluster: &crate::Options,
        [one, other]: [Given; 2],
        options: Options,
        show: &mut dyn FnMut(&Progress),
    ) -> Result<Vec<Outcome>, Refusal> {
        let mut brokers = Brokers::new(env, cluster);
        let one = self.side(env, cluster, &mut brokers, one).await?;
        let other = self.side(env, cluster, &mut brokers, other).await?;
        let ends = match (one, other) {
            ((source, Side::Original(original)), (sink, Side::Replica(replica)))
            | ((sink, Side::Replica(replica)), (source, Side::Original(original))) => Ends {
                source,
                sink,
                original,
                replica,
            },
            _ => return Err(Refusal::Unfit("name one source and one sink".to_owned())),
        };
        let mut run = Run {
            pace: Pace::new(&ends.source.context, &options),
            ends,
            brokers,
            options,
            pairs: Vec::new(),
            topics: BTreeSet::new(),
            foreign: None,
            progress: Progress::default(),
            show,
        };
        let mut outcomes = run.all().await.map_err(|it| match it {
            Refusal::Failed(it) => Refusal::Failed(Error::new(it.kind(), run.redact(it.message()))),
            other => other,
        })?;
        for outcome in &mut outcomes {
            for text in outcome.error.iter_mut().chain(&mut outcome.notes) {
                *text = run.redact(text);
            }
        }
        Ok(outcomes)
    }

    async fn side(
        &self,
        env: &E,
        cluster: &crate::Options,
        brokers: &mut Brokers<E>,
        given: Given,
    ) -> Result<(Plan<'_, E>, Side), Refusal> {
        let config = match given {
            Given::Config(config) => config,
            Given::Name(name) => match brokers.connector(&name).await {
                Ok(Some(stored)) => {
                    (stored.open(&self.access)).map_err(|it| Refusal::Invalid(name, it))?
                }
                Ok(None) => {
                    let message = format!("there is no file and no connector {name}");
                    return Err(Refusal::NotFound(message));
                }
                Err(error) => {
                    let what = format!("{name} is no file, and cannot be looked up as a connector");
                    return Err(Refusal::Failed(error.context(what)));
                }
            },
        };
        let name = config.get("name").cloned().unwrap_or_default();
        let plan = Plan::new(env, self, cluster, &config).await;
        let plan = plan.map_err(|it| Refusal::Invalid(name.clone(), it))?;
        let Some(side) = (plan.kind.side)(&plan.context) else {
            let class = plan.kind.short_name();
            return Err(Refusal::Unfit(format!(
                "{name} is a {class}, which has no tables to compare"
            )));
        };
        Ok((plan, side))
    }
}

impl<E: Env> Run<'_, E> {
    async fn all(&mut self) -> Result<Vec<Outcome>, Refusal> {
        let mapping = self.ends.map(&self.options.tables).await;
        let mapping = mapping.map_err(Refusal::Failed)?;
        let routed = (mapping.routes.values().flatten()).map(|it| it.table.name.to_string());
        let others = mapping.others.iter().flat_map(|it| it.tables.clone());
        let known = BTreeSet::from_iter(routed.chain(others));
        if let Some(name) = self.options.tables.iter().find(|it| !known.contains(*it)) {
            let message = format!("the source's database has no table {name}. Write SCHEMA.TABLE");
            return Err(Refusal::NotFound(message));
        }
        if mapping.routes.is_empty() && mapping.others.iter().all(|it| it.copy.is_none()) {
            let first = mapping.others.iter().find_map(|it| {
                let why = it.error.as_ref().or(it.notes.first())?;
                Some(format!(". {}: {why}", it.tables.first()?))
            });
            let first = self.redact(&first.unwrap_or_default());
            let message = format!("the sink copies no table of this source{first}");
            return Err(Refusal::Unfit(message));
        }
        let mut pairs = self
            .compare(mapping.routes)
            .await
            .map_err(Refusal::Failed)?;
        if self.options.repairs {
            self.repair(&mut pairs).await.map_err(Refusal::Failed)?;
        }
        let compared = pairs.into_iter().map(|it| it.outcome);
        Ok(compared.chain(mapping.others).collect())
    }

    /// Compares tables, and starts again with those that a migration has changed meanwhile.
    async fn compare(&mut self, mut routes: Routes) -> Result<Vec<Pair>> {
        let mut done = Vec::new();
        for attempt in 1..=ATTEMPTS {
            self.progress.tables += routes.len();
            for (copy, routes) in routes {
                let pair = self.ends.pair(&copy, &routes).await;
                self.topics.extend(pair.topics.iter().cloned());
                self.pairs.push(pair);
                let at = self.pairs.len() - 1;
                if self.pairs[at].is_sound() {
                    self.progress.activity = format!("comparing {copy}");
                    let walked = self.walk(at).await;
                    self.or_fail(at, walked).await;
                }
                self.progress.tables_done += 1;
            }
            self.progress.activity = "looking at the differences again".to_owned();
            self.judge(true).await;
            let (outdated, current): (Vec<_>, Vec<_>) =
                self.pairs.drain(..).partition(|it| it.is_outdated);
            done.extend(current);
            routes = match attempt {
                ATTEMPTS => Routes::new(),
                _ => self.routes_of(outdated.iter()).await?,
            };
            for mut pair in outdated {
                if !routes.contains_key(&pair.copy.selection.table) {
                    let error = "a migration has changed or dropped it during the comparison. Compare it again";
                    pair.outcome.error = Some(error.to_owned());
                    done.push(pair);
                }
            }
        }
        done.sort_by(|a, b| a.copy.selection.table.cmp(&b.copy.selection.table));
        Ok(done)
    }

    /// The present routes to the copies of `pairs`.
    async fn routes_of(&mut self, pairs: impl Iterator<Item = &Pair>) -> Result<Routes> {
        let (mut tables, mut copies) = (Vec::new(), BTreeSet::new());
        for pair in pairs {
            tables.extend(pair.outcome.tables.iter().cloned());
            copies.insert(&pair.copy.selection.table);
        }
        if copies.is_empty() {
            return Ok(Routes::new());
        }
        let mut routes = self.ends.map(&tables).await?.routes;
        routes.retain(|copy, _| copies.contains(copy));
        Ok(routes)
    }

    fn redact(&self, text: &str) -> String {
        (self.ends.sink.redactor).text(&self.ends.source.redactor.text(text))
    }
}
