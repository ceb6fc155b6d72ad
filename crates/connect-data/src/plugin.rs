//! The traits of converters, transforms and predicates, and the table that finds them by name.

use std::pin::Pin;
use std::sync::Arc;

use crate::{Bytes, Data, Definition, Error, Mistakes, RawHeader, Record, Result, Settings, Str};

/// Turns the keys, the values or the headers of one task into bytes, and back.
pub trait Converter: Send {
    /// The bytes for `data` in a record of `topic`. `None` is a null.
    fn encode(&mut self, topic: &Str, data: &Data) -> Result<Option<Bytes>, ConvertError>;

    /// The data in `bytes`, which are from a record of `topic` with `headers`.
    fn decode(
        &mut self,
        topic: &Str,
        bytes: Option<&Bytes>,
        headers: &[RawHeader],
    ) -> Result<Data, ConvertError>;

    /// Fetches what the last call lacked when it returned [`ConvertError::NotReady`]. The worker then
    /// repeats that call. An error counts as the error of that record.
    fn prepare(&mut self) -> Preparation<'_> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// The future of [`Converter::prepare`].
pub type Preparation<'a> = Pin<Box<dyn Future<Output = Result<()>> + Send + 'a>>;

/// Why a converter has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConvertError {
    /// The converter must ask another system first, such as a schema registry.
    #[error("the converter is not prepared")]
    NotReady,
    /// Usually a bad record.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// What a converter is made for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the parts of a record")]
pub enum Part {
    Key,
    Value,
    Header,
}

/// Changes or drops single records.
pub trait Transform: Send {
    /// The changed record, or `None` to drop it.
    fn apply(&mut self, record: Record) -> Result<Option<Record>>;
}

/// Decides whether a transform applies to a record.
pub trait Predicate: Send {
    /// Whether the record matches.
    fn test(&self, record: &Record) -> bool;
}

/// A named way to make a `T` from settings and an argument `A`.
pub struct Plugin<T: ?Sized, A = ()> {
    class: &'static str,
    aliases: Vec<&'static str>,
    definition: Definition,
    make: Arc<dyn Fn(&Settings, A) -> Result<Box<T>, Mistakes> + Send + Sync>,
}

impl<T: ?Sized, A> Plugin<T, A> {
    /// `class` is the full name, which is Java's if Java has this plugin. The part after its last dot
    /// works too. `make` gets settings that match `definition`, and also runs to validate them.
    pub fn new(
        class: &'static str,
        definition: Definition,
        make: impl Fn(&Settings, A) -> Result<Box<T>, Mistakes> + Send + Sync + 'static,
    ) -> Self {
        Plugin {
            class,
            aliases: Vec::new(),
            definition,
            make: Arc::new(make),
        }
    }

    /// Adds a further name.
    #[must_use]
    pub fn alias(mut self, alias: &'static str) -> Self {
        self.aliases.push(alias);
        self
    }

    /// The full name.
    #[must_use]
    pub fn class(&self) -> &'static str {
        self.class
    }

    /// All names: the class and the aliases, each also without its package.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + '_ {
        let short = |name: &'static str| name.rsplit('.').next().unwrap_or(name);
        (std::iter::once(self.class).chain(self.aliases.iter().copied()))
            .flat_map(move |name| [name, short(name)])
    }

    /// The settings that it takes.
    pub fn definition(&self) -> &Definition {
        &self.definition
    }

    /// Makes an instance.
    ///
    /// # Errors
    /// The settings do not fit together.
    pub fn make(&self, settings: &Settings, argument: A) -> Result<Box<T>, Mistakes> {
        (self.make)(settings, argument)
    }
}

/// The converters, transforms and predicates of a worker. Of two with one name, the later counts.
#[derive(Default)]
#[allow(missing_docs, reason = "the fields are named after their traits")]
pub struct Plugins {
    pub converters: Vec<Plugin<dyn Converter, Part>>,
    pub transforms: Vec<Plugin<dyn Transform>>,
    pub predicates: Vec<Plugin<dyn Predicate>>,
}

impl Plugins {
    /// The plugins of this crate.
    #[must_use]
    pub fn standard() -> Plugins {
        Plugins {
            converters: crate::converters::all(),
            transforms: crate::transforms::all(),
            predicates: crate::predicates::all(),
        }
    }

    /// Finds a converter by any of its names.
    ///
    /// # Errors
    /// A message with the nearest name.
    pub fn converter(&self, name: &str) -> Result<&Plugin<dyn Converter, Part>, String> {
        find(&self.converters, "converter", name)
    }

    /// Finds a transform by any of its names.
    ///
    /// # Errors
    /// A message with the nearest name.
    pub fn transform(&self, name: &str) -> Result<&Plugin<dyn Transform>, String> {
        find(&self.transforms, "transform", name)
    }

    /// Finds a predicate by any of its names.
    ///
    /// # Errors
    /// A message with the nearest name.
    pub fn predicate(&self, name: &str) -> Result<&Plugin<dyn Predicate>, String> {
        find(&self.predicates, "predicate", name)
    }
}

/// Parts of the names of Java's plugins that a worker lacks, and what to do instead.
const LACKING: [(&str, &str); 6] = [
    (
        "CloudEvents",
        "Ottla does not write CloudEvents. Use JsonConverter or AvroConverter.",
    ),
    (
        "apicurio",
        "Use io.confluent.connect.avro.AvroConverter with the Confluent-compatible URL of that registry.",
    ),
    (
        "debezium.transforms.Filter",
        "The worker runs no scripts. Use skipped.operations, a row filter in the publication, or Kafka's Filter.",
    ),
    (
        "ContentBasedRouter",
        "The worker runs no scripts. Use route.by.field of ExtractNewRecordState.",
    ),
    (
        "TimezoneConverter",
        "Times stay in UTC. Convert them where they are read.",
    ),
    (
        "TimescaleDb",
        "Ottla does not map chunks to their hypertables. ByLogicalTableRouter can send them to one topic.",
    ),
];

fn find<'a, T: ?Sized, A>(
    plugins: &'a [Plugin<T, A>],
    kind: &str,
    name: &str,
) -> Result<&'a Plugin<T, A>, String> {
    let found = plugins.iter().rfind(|it| it.names().any(|it| it == name));
    found.ok_or_else(|| {
        let hint = match LACKING.iter().find(|(word, _)| name.contains(word)) {
            Some((_, advice)) => format!(" {advice}"),
            None => crate::settings::suggestion(name, plugins.iter().flat_map(Plugin::names)),
        };
        format!("There is no {kind} {name}.{hint}")
    })
}
