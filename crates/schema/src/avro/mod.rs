//! Avro: a schema as a graph of types.
//!
//! `apache-avro` writes Rust values ([`serialize`]), with a schema that this module has checked.
//! It never sees the bytes of users, because it allocates the lengths that a payload claims, and
//! reads references in hash order.

mod identity;
mod parse;
mod print;

mod compatibility;
mod values;

mod decode;
mod deserialize;
mod encode;
mod input;
mod logical;
mod resolve;
#[cfg(feature = "serde-writer")]
mod serialize;

use std::collections::BTreeMap;

pub(crate) use compatibility::compare;
pub use encode::write_bytes;
pub use input::{Blocks, Input};

use self::logical::Logical;
use crate::tree::{Members, Tree};

/// An index into [`Avro::types`].
type Id = usize;

pub(crate) struct Avro {
    /// The types of the references come first.
    types: Vec<Type>,
    /// The first type that the schema's own text defines.
    first_own: Id,
    root: Id,
    by_name: BTreeMap<String, Id>,
    /// The schema for serde, from its first use on. It is `None` if the library cannot take it.
    #[cfg(feature = "serde-writer")]
    library: crate::memo::Memo<Option<apache_avro::Schema>>,
}

struct Type {
    kind: Kind,
    name: Option<Name>,
    logical: Option<Logical>,
    /// The attributes that the specification does not define, and those of a logical type.
    attributes: Members,
}

enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Union),
    Record(Record),
    Enum(Enum),
    Fixed(usize),
}

struct Name {
    full: String,
    /// Where the name without its namespace starts.
    short_start: usize,
    /// Full names.
    aliases: Vec<String>,
    doc: Option<String>,
}

struct Union {
    branches: Vec<Id>,
    /// How many branches are JSON objects, and how many are JSON strings.
    objects: usize,
    strings: usize,
}

#[derive(Default)]
struct Record {
    is_error: bool,
    fields: Vec<Field>,
    by_name: BTreeMap<String, usize>,
}

struct Field {
    name: String,
    id: Id,
    doc: Option<String>,
    default: Option<Tree>,
    /// The sort order, unless it is ascending.
    order: Option<String>,
    aliases: Vec<String>,
    attributes: Members,
}

struct Enum {
    symbols: Vec<String>,
    by_name: BTreeMap<String, usize>,
    default: Option<usize>,
}

/// The JSON type that the values of an Avro type are written as.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl Avro {
    pub(crate) fn name(&self) -> Option<String> {
        self.types[self.root]
            .name
            .as_ref()
            .map(|it| it.full.clone())
    }

    /// `text_bytes` includes the references, whose types each schema has again.
    pub(crate) fn memory_bytes(&self, text_bytes: usize) -> usize {
        let members = self.types.iter().map(|it| match &it.kind {
            Kind::Record(record) => 500 + 400 * record.fields.len(),
            Kind::Enum(list) => 500 + 100 * list.symbols.len(),
            _ => 0,
        });
        size_of::<Type>() * self.types.capacity() + members.sum::<usize>() + 3 * text_bytes
    }

    pub(crate) fn field_names(&self) -> Vec<String> {
        match &self.types[self.root].kind {
            Kind::Record(record) => record.fields.iter().map(|it| it.name.clone()).collect(),
            _ => Vec::new(),
        }
    }

    /// The branch of this reader's union that takes a writer's type. It prefers the same full name,
    /// then a type that answers to it, then a promotion. `spend` gets the steps of the search.
    fn branch_for<E>(
        &self,
        union: &Union,
        writer: &Type,
        spend: impl FnOnce(usize) -> Result<(), E>,
    ) -> Result<Option<usize>, E> {
        let types = || union.branches.iter().map(|id| &self.types[*id]);
        let same = types().position(|it| it.has_kind_of(writer) && it.label() == writer.label());
        spend(same.unwrap_or_else(|| types().map(Type::name_steps).sum()))?;
        Ok(same
            .or_else(|| types().position(|it| it.has_kind_of(writer) && it.answers_to(writer)))
            .or_else(|| types().position(|it| it.promotes(writer))))
    }

    pub(crate) fn takes_arrays(&self) -> bool {
        let is_array = |id: &Id| matches!(self.types[*id].kind, Kind::Array(_));
        match &self.types[self.root].kind {
            Kind::Union(union) => union.branches.iter().any(is_array),
            _ => is_array(&self.root),
        }
    }
}

impl Type {
    /// The word after `"type"`.
    fn keyword(&self) -> &'static str {
        match &self.kind {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record(record) if record.is_error => "error",
            Kind::Record(_) => "record",
            Kind::Enum(_) => "enum",
            Kind::Fixed(_) => "fixed",
        }
    }

    /// The name of this type as a branch of a union.
    fn label(&self) -> &str {
        self.name.as_ref().map_or(self.keyword(), |it| &it.full)
    }

    fn shape(&self) -> Shape {
        match (&self.logical, &self.kind) {
            (Some(Logical::Decimal { .. }), _) => Shape::Number,
            (Some(Logical::Duration), _) => Shape::Object,
            (Some(_), _) => Shape::String,
            (_, Kind::Null) => Shape::Null,
            (_, Kind::Boolean) => Shape::Boolean,
            (_, Kind::Int | Kind::Long | Kind::Float | Kind::Double) => Shape::Number,
            (_, Kind::Bytes | Kind::String | Kind::Enum(_) | Kind::Fixed(_)) => Shape::String,
            (_, Kind::Array(_)) => Shape::Array,
            (_, Kind::Map(_) | Kind::Record(_) | Kind::Union(_)) => Shape::Object,
        }
    }

    fn has_kind_of(&self, other: &Self) -> bool {
        std::mem::discriminant(&self.kind) == std::mem::discriminant(&other.kind)
    }

    /// Whether this reader's type takes the place of the writer's, by name or by alias.
    fn answers_to(&self, writer: &Self) -> bool {
        match (&self.name, &writer.name) {
            (Some(reader), Some(writer)) => {
                reader.short() == writer.short() || reader.aliases.contains(&writer.full)
            }
            _ => true,
        }
    }

    /// The steps that [`Self::answers_to`] takes.
    fn name_steps(&self) -> usize {
        1 + self.name.as_ref().map_or(0, |it| it.aliases.len())
    }

    /// Whether the specification promotes the writer's type to this one.
    fn promotes(&self, writer: &Self) -> bool {
        matches!(
            (&writer.kind, &self.kind),
            (Kind::Int, Kind::Long | Kind::Float | Kind::Double)
                | (Kind::Long, Kind::Float | Kind::Double)
                | (Kind::Float, Kind::Double)
                | (Kind::String, Kind::Bytes)
                | (Kind::Bytes, Kind::String)
        )
    }
}

impl Name {
    fn of(full: String) -> Self {
        Self {
            short_start: full.rfind('.').map_or(0, |dot| dot + 1),
            full,
            aliases: Vec::new(),
            doc: None,
        }
    }

    fn short(&self) -> &str {
        &self.full[self.short_start..]
    }

    fn namespace(&self) -> &str {
        &self.full[..self.short_start.saturating_sub(1)]
    }
}

impl Union {
    /// Whether JSON needs the name of the branch to tell it from another.
    fn is_ambiguous(&self, shape: Shape) -> bool {
        match shape {
            Shape::Object => self.objects > 1,
            Shape::String => self.strings > 1,
            _ => false,
        }
    }
}

impl Field {
    /// The positions of the writer's fields that this reader's field names.
    fn sources<'a>(&'a self, writer: &'a Record) -> impl Iterator<Item = usize> + 'a {
        let aliases = self.aliases.iter().filter(|it| **it != self.name);
        let names = std::iter::once(&self.name).chain(aliases);
        names.filter_map(|name| writer.by_name.get(name).copied())
    }
}
