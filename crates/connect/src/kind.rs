//! A kind of connector without its Rust type, so that the worker's code exists only once.

use std::collections::BTreeMap;

use env::Env;
use futures_util::future::BoxFuture;

use crate::{
    Assignment, Batch, Claim, Commits, Config, Connector, Context, Delivery, Description, Flush,
    Gap, Mistakes, Offset, Offsets, Result, Settings, Sink, SinkContext, Source, TopicPartition,
};

pub(crate) struct Kind<E: Env> {
    pub description: Description,
    pub check: fn(&Settings) -> Mistakes,
    pub validate: fn(&Context<E>) -> BoxFuture<'_, Mistakes>,
    pub task_count: fn(&Settings, usize) -> usize,
    pub claims: fn(&Context<E>) -> Vec<Claim>,
    pub note_on_deletion: fn(&Settings) -> Option<String>,
    pub side: fn(&Context<E>) -> Option<crate::verify::Side>,
    pub role: Role<E>,
}

pub(crate) enum Role<E: Env> {
    Source(SourceKind<E>),
    Sink(SinkKind<E>),
}

pub(crate) struct SourceKind<E: Env> {
    pub resumes: bool,
    pub owns_topics: bool,
    pub repeats_snapshots: fn(&Config) -> bool,
    pub open: fn(Context<E>, &Offsets) -> BoxFuture<'_, Result<Box<dyn AnySource<E>>>>,
    pub alter_offsets: for<'a> fn(&'a Context<E>, &'a Offsets) -> BoxFuture<'a, Result<()>>,
}

pub(crate) type SinkOffsets = BTreeMap<TopicPartition, Option<Offset>>;

pub(crate) struct SinkKind<E: Env> {
    pub commits: Commits,
    pub open: fn(SinkContext<E>, &mut Assignment) -> BoxFuture<'_, Result<Box<dyn AnySink<E>>>>,
    pub alter_offsets: for<'a> fn(&'a Context<E>, &'a SinkOffsets) -> BoxFuture<'a, Result<()>>,
}

impl<E: Env> Kind<E> {
    pub fn source<S: Source<E>>() -> Vec<Kind<E>> {
        Kind::all::<S>(|| {
            Role::Source(SourceKind {
                resumes: S::RESUMES,
                owns_topics: S::OWNS_TOPICS,
                repeats_snapshots: S::repeats_snapshots,
                open: |context, offsets| {
                    Box::pin(async move { Ok(Box::new(S::open(context, offsets).await?) as _) })
                },
                alter_offsets: |context, offsets| Box::pin(S::alter_offsets(context, offsets)),
            })
        })
    }

    pub fn sink<S: Sink<E>>() -> Vec<Kind<E>> {
        Kind::all::<S>(|| {
            Role::Sink(SinkKind {
                commits: S::COMMITS,
                open: |context, assignment| {
                    Box::pin(async move { Ok(Box::new(S::open(context, assignment).await?) as _) })
                },
                alter_offsets: |context, offsets| Box::pin(S::alter_offsets(context, offsets)),
            })
        })
    }

    /// One kind for each dialect.
    fn all<C: Connector<E>>(role: fn() -> Role<E>) -> Vec<Kind<E>> {
        let mut own = C::describe();
        let dialects = std::mem::take(&mut own.dialects);
        let all = std::iter::once(own).chain(dialects);
        all.map(|it| Kind::new::<C>(it, role())).collect()
    }

    fn new<C: Connector<E>>(description: Description, role: Role<E>) -> Kind<E> {
        Kind {
            description,
            claims: C::claims,
            check: C::check,
            validate: |context| Box::pin(C::validate(context)),
            task_count: C::task_count,
            note_on_deletion: C::note_on_deletion,
            side: C::side,
            role,
        }
    }

    pub fn is_source(&self) -> bool {
        matches!(self.role, Role::Source(_))
    }

    pub fn names(&self) -> impl Iterator<Item = &'static str> + '_ {
        let aliases = self.description.aliases.iter().copied();
        (std::iter::once(self.description.class).chain(aliases))
            .flat_map(|name| [name, without_package(name), shortest(name)])
    }

    pub fn short_name(&self) -> &'static str {
        shortest(self.description.class)
    }
}

fn without_package(class: &str) -> &str {
    class.rsplit('.').next().unwrap_or(class)
}

fn shortest(class: &str) -> &str {
    let name = without_package(class);
    name.strip_suffix("Connector").unwrap_or(name)
}

/// [`Source`] as a trait object.
pub(crate) trait AnySource<E>: Send {
    fn next_batch(&mut self) -> BoxFuture<'_, Result<Batch>>;
    fn on_committed<'a>(&'a mut self, offsets: &'a Offsets) -> BoxFuture<'a, Result<()>>;
    fn end(self: Box<Self>) -> BoxFuture<'static, ()>;
}

impl<E: Env, S: Source<E>> AnySource<E> for S {
    fn next_batch(&mut self) -> BoxFuture<'_, Result<Batch>> {
        Box::pin(self.poll())
    }

    fn on_committed<'a>(&'a mut self, offsets: &'a Offsets) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.committed(offsets))
    }

    fn end(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(S::close(*self))
    }
}

/// [`Sink`] as a trait object.
pub(crate) trait AnySink<E>: Send {
    fn deliver(&mut self, delivery: Delivery) -> BoxFuture<'_, Result<()>>;
    fn make_durable(&mut self, reason: Flush) -> BoxFuture<'_, Result<()>>;
    fn on_gap<'a>(&'a mut self, gap: &'a Gap) -> BoxFuture<'a, Result<()>>;
    fn end(self: Box<Self>) -> BoxFuture<'static, ()>;
}

impl<E: Env, S: Sink<E>> AnySink<E> for S {
    fn deliver(&mut self, delivery: Delivery) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.put(delivery))
    }

    fn make_durable(&mut self, reason: Flush) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.flush(reason))
    }

    fn on_gap<'a>(&'a mut self, gap: &'a Gap) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.missed(gap))
    }

    fn end(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(S::close(*self))
    }
}
