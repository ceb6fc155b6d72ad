//! One type for the schemas of all formats.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::avro::Avro;
use crate::error::quote;
use crate::json::Json;
use crate::limits::TOTAL_BYTES_MAX;
use crate::memo::Memo;
use crate::protobuf::Protobuf;
use crate::tree::Tree;
use crate::{
    DEPTH_MAX, DataError, Format, Identity, REFERENCES_MAX, SCHEMA_BYTES_MAX, SchemaError,
};

/// A parsed schema with its references. Clones share their memory.
///
/// Two schemas are equal if their formats, their [texts](Self::text) and their references are.
#[derive(Clone)]
pub struct Schema(Arc<Inner>);

/// A reference to another schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    /// What the referring text calls it: an Avro type, a Protobuf file, or the URI in a `$ref`.
    pub name: String,
    pub schema: Schema,
}

struct Inner {
    text: String,
    imports: Vec<Import>,
    parsed: Parsed,
    origin: Origin,
    /// The length of the longest chain of references.
    height: usize,
    /// The size of the text and of all references.
    total_bytes: usize,
    identity: Memo<Result<Identity, SchemaError>>,
}

pub(crate) enum Parsed {
    Avro(Box<Avro>),
    Protobuf(Box<Protobuf>),
    Json(Box<Json>),
}

/// Where a text comes from. What a registry has accepted once must stay readable.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    New,
    Stored,
}

impl Schema {
    /// Parses a new schema. Protobuf is text, or a `FileDescriptorProto` in base64.
    pub fn parse(format: Format, text: &str, imports: &[Import]) -> Result<Self, SchemaError> {
        Self::build(format, text, imports, Origin::New)
    }

    /// Parses a schema that a registry has stored.
    ///
    /// Other registries accept larger texts, and invalid names and defaults in Avro. So does this
    /// function.
    pub fn parse_stored(
        format: Format,
        text: &str,
        imports: &[Import],
    ) -> Result<Self, SchemaError> {
        Self::build(format, text, imports, Origin::Stored)
    }

    pub fn format(&self) -> Format {
        match self.parsed() {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    pub fn imports(&self) -> &[Import] {
        &self.0.imports
    }

    /// The text to store. It depends on neither white space nor comments, and parsing it gives the
    /// same text again.
    pub fn text(&self) -> &str {
        &self.0.text
    }

    /// Returns the schema in its normal form, in which orders without a meaning are sorted.
    pub fn normalized(&self) -> Result<Self, SchemaError> {
        let text = match self.parsed() {
            Parsed::Avro(avro) => avro.normal_text(),
            Parsed::Protobuf(protobuf) => protobuf.normal_text()?,
            Parsed::Json(_) => {
                let mut tree = Tree::parse_schema(self.text())?;
                tree.sort();
                tree.compact()
            }
        };
        self.with_text(&text)
    }

    /// Returns the schema in which no entry of a Protobuf map has a position. Java counts the
    /// messages of this form when it asks for the normal form.
    pub fn without_map_entries(&self) -> Result<Self, SchemaError> {
        match self.parsed() {
            Parsed::Protobuf(protobuf) => self.with_text(&protobuf.text_without_map_entries()?),
            _ => Ok(self.clone()),
        }
    }

    /// Says why clients could disagree on the indexes of this Protobuf schema's messages. It
    /// concerns the order in the text or descriptor that was parsed.
    pub fn ambiguous_layout(&self) -> Option<&str> {
        self.protobuf().ok()?.ambiguous_layout.as_deref()
    }

    fn with_text(&self, text: &str) -> Result<Self, SchemaError> {
        if text == self.text() {
            return Ok(self.clone());
        }
        Self::build(self.format(), text, self.imports(), self.0.origin)
    }

    /// What a registry compares to find this schema among others.
    pub fn identity(&self) -> Result<Identity, SchemaError> {
        self.0.identity.get_or_init(|| Identity::of(self)).clone()
    }

    /// Estimates the memory that this schema has beside that of [`Self::imports`].
    pub fn memory_bytes(&self) -> usize {
        let parsed = match self.parsed() {
            Parsed::Avro(avro) => avro.memory_bytes(self.total_bytes()),
            Parsed::Protobuf(protobuf) => protobuf.memory_bytes(),
            Parsed::Json(json) => json.memory_bytes(self.total_bytes()),
        };
        2048 + self.text().len() + parsed
    }

    /// A number that only the clones of this schema share, while one of them lives.
    pub fn address(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    /// Whether a JSON array is one record of this schema, and not a list of its records.
    pub fn takes_arrays(&self) -> bool {
        match self.parsed() {
            Parsed::Avro(avro) => avro.takes_arrays(),
            Parsed::Protobuf(_) => false,
            Parsed::Json(json) => json.takes_arrays(),
        }
    }

    /// The text with indentation, for people and for differences by line.
    pub fn pretty(&self) -> String {
        let tree = (self.format() != Format::Protobuf).then(|| Tree::parse_schema(self.text()));
        match tree {
            Some(Ok(tree)) => tree.pretty(),
            _ => self.text().to_owned(),
        }
    }

    /// A Protobuf schema as a `FileDescriptorProto` in base64.
    pub fn serialized(&self) -> Option<String> {
        self.protobuf().ok().map(Protobuf::serialized)
    }

    /// A Protobuf schema without its extensions and custom options, except for Confluent's.
    pub fn without_extensions(&self) -> Option<String> {
        self.protobuf().ok()?.text_without_extensions().ok()
    }

    /// An Avro schema with the types of its references written out, unless that is too deep.
    pub fn resolved(&self) -> Option<String> {
        match self.parsed() {
            Parsed::Avro(avro) => avro.resolved_text(),
            _ => None,
        }
    }

    /// The full name of the Avro type or of the first Protobuf message, or a JSON Schema's title.
    pub fn name(&self) -> Option<String> {
        match self.parsed() {
            Parsed::Avro(avro) => avro.name(),
            Parsed::Protobuf(protobuf) => protobuf.name(),
            Parsed::Json(json) => json.title.clone(),
        }
    }

    /// The fields of the Avro record, of the outermost Protobuf messages, or of the JSON object.
    pub fn field_names(&self) -> Vec<String> {
        match self.parsed() {
            Parsed::Avro(avro) => avro.field_names(),
            Parsed::Protobuf(protobuf) => protobuf.field_names(),
            Parsed::Json(json) => json.field_names(),
        }
    }

    /// Checks that this schema describes a [payload](crate::wire).
    pub fn validate(&self, payload: &[u8]) -> Result<(), DataError> {
        match self.parsed() {
            Parsed::Avro(avro) => avro.validate(payload),
            Parsed::Protobuf(protobuf) => protobuf.decode(payload).map(drop),
            Parsed::Json(json) => json.validate(payload),
        }
    }

    /// Decodes a payload to one line of JSON. A JSON payload is not validated, so it can be seen.
    pub fn to_json(&self, payload: &[u8]) -> Result<String, DataError> {
        match self.parsed() {
            Parsed::Avro(avro) => avro.to_json(payload),
            Parsed::Protobuf(protobuf) => protobuf.to_json(payload),
            Parsed::Json(_) => Ok(Tree::parse_data(crate::json::utf8(payload)?)?.compact()),
        }
    }

    /// Encodes JSON as a payload. `message` is the full or short name of a Protobuf message; the
    /// default is the first message.
    pub fn from_json(&self, json: &str, message: Option<&str>) -> Result<Vec<u8>, DataError> {
        let json = json.trim_start_matches(BYTE_ORDER_MARK);
        match (self.parsed(), message) {
            (Parsed::Avro(avro), None) => avro.encode_json(&Tree::parse_data(json)?, json.len()),
            (Parsed::Json(schema), None) => {
                let payload = Tree::parse_data(json)?.compact().into_bytes();
                schema.validate(&payload).map(|()| payload)
            }
            _ => self.protobuf()?.encode_json(json, message),
        }
    }

    /// Encodes a value as a payload of Avro or JSON Schema.
    ///
    /// Avro maps types as the crate `apache-avro` does.
    #[cfg(feature = "serde-writer")]
    pub fn serialize<T: serde::Serialize>(&self, value: &T) -> Result<Vec<u8>, DataError> {
        match self.parsed() {
            Parsed::Avro(avro) => avro.serialize(value),
            Parsed::Json(json) => {
                let payload = serde_json::to_vec(value).map_err(DataError::new)?;
                json.validate(&payload).map(|()| payload)
            }
            Parsed::Protobuf(_) => Err(needs_prost()),
        }
    }

    /// Decodes a payload of `writer` as a value of this schema.
    ///
    /// Avro resolves the two schemas. JSON is validated against `writer`, and `T` decides what it
    /// needs of the document.
    pub fn deserialize<T: DeserializeOwned>(
        &self,
        writer: &Self,
        payload: &[u8],
    ) -> Result<T, DataError> {
        match (self.parsed(), writer.parsed()) {
            (Parsed::Avro(reader), Parsed::Avro(_)) if Arc::ptr_eq(&self.0, &writer.0) => {
                reader.deserialize(payload)
            }
            (Parsed::Avro(reader), Parsed::Avro(writer)) => {
                reader.deserialize(&reader.resolve(writer, payload)?)
            }
            (Parsed::Json(_), Parsed::Json(writer)) => {
                writer.validate(payload)?;
                let mut source = serde_json::Deserializer::from_slice(payload);
                serde_path_to_error::deserialize(&mut source)
                    .map_err(|error| DataError::at(error.path(), error.inner()))
            }
            (Parsed::Protobuf(_), _) => Err(needs_prost()),
            _ => Err(DataError::new(format!(
                "the record's schema is {}, but the reader's is {}",
                writer.format(),
                self.format()
            ))),
        }
    }

    /// Encodes a Protobuf message as a payload, and checks it against the schema's `message`.
    pub fn encode_message<M: prost::Message>(
        &self,
        message: Option<&str>,
        value: &M,
    ) -> Result<Vec<u8>, DataError> {
        self.protobuf()?
            .encode_message(message, &value.encode_to_vec())
    }

    /// Decodes a payload of this Protobuf schema. With a name, other messages are refused.
    pub fn decode_message<M: prost::Message + Default>(
        &self,
        message: Option<&str>,
        payload: &[u8],
    ) -> Result<M, DataError> {
        M::decode(self.protobuf()?.data_of(message, payload)?).map_err(DataError::new)
    }

    pub(crate) fn parsed(&self) -> &Parsed {
        &self.0.parsed
    }

    pub(crate) fn total_bytes(&self) -> usize {
        self.0.total_bytes
    }

    /// A longer chain of references starts at a schema than at any of its references.
    pub(crate) fn height(&self) -> usize {
        self.0.height
    }

    pub(crate) fn protobuf(&self) -> Result<&Protobuf, DataError> {
        match self.parsed() {
            Parsed::Protobuf(protobuf) => Ok(protobuf),
            _ => Err(DataError::new(format!(
                "the schema is {}, and only PROTOBUF has messages",
                self.format()
            ))),
        }
    }

    fn build(
        format: Format,
        text: &str,
        imports: &[Import],
        origin: Origin,
    ) -> Result<Self, SchemaError> {
        let text = text
            .trim_start_matches(BYTE_ORDER_MARK)
            .replace("\r\n", "\n");
        check_size(&text, TOTAL_BYTES_MAX)?;
        check_imports(format, imports)?;
        let heights = imports.iter().map(|it| it.schema.height() + 1);
        let height = heights.max().unwrap_or(0);
        if height > DEPTH_MAX {
            return Err(SchemaError::Limit(format!(
                "a chain of references is longer than {DEPTH_MAX}; merge some of the schemas"
            )));
        }
        let all = all_imports(imports)?;
        let distinct: BTreeSet<_> = all.iter().map(|it| it.schema.text()).collect();
        let total_bytes = text.len() + distinct.iter().map(|it| it.len()).sum::<usize>();
        if total_bytes > TOTAL_BYTES_MAX {
            return Err(SchemaError::Limit(format!(
                "the schema and its references have {total_bytes} bytes, and the limit is \
                 {TOTAL_BYTES_MAX}; refer to fewer or smaller schemas"
            )));
        }
        let (parsed, text) = match format {
            Format::Avro => Avro::parse(&text, &all, origin)
                .map(|(it, text)| (Parsed::Avro(Box::new(it)), text)),
            Format::Protobuf => Protobuf::parse(&text, &all)
                .map(|(it, text)| (Parsed::Protobuf(Box::new(it)), text)),
            Format::Json => {
                Json::parse(&text, imports).map(|(it, text)| (Parsed::Json(Box::new(it)), text))
            }
        }?;
        let bytes_max = match origin {
            Origin::New => SCHEMA_BYTES_MAX,
            Origin::Stored => TOTAL_BYTES_MAX,
        };
        check_size(&text, bytes_max)?;
        Ok(Self(Arc::new(Inner {
            text,
            imports: imports.to_vec(),
            parsed,
            origin,
            height,
            total_bytes,
            identity: Memo::new(),
        })))
    }
}

impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        // Many paths can lead to one reference, so each pair is compared only once.
        let mut seen = BTreeSet::new();
        let mut pairs = vec![(self, other)];
        while let Some((a, b)) = pairs.pop() {
            if Arc::ptr_eq(&a.0, &b.0) || !seen.insert((Arc::as_ptr(&a.0), Arc::as_ptr(&b.0))) {
                continue;
            }
            let [names_a, names_b] = [a, b].map(|it| it.imports().iter().map(|it| &it.name));
            if a.format() != b.format() || a.text() != b.text() || !names_a.eq(names_b) {
                return false;
            }
            let imports = a.imports().iter().zip(b.imports());
            pairs.extend(imports.map(|(a, b)| (&a.schema, &b.schema)));
        }
        true
    }
}

impl Eq for Schema {}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Schema({}, {})", self.format(), quote(self.text()))
    }
}

const BYTE_ORDER_MARK: char = '\u{feff}';

fn needs_prost() -> DataError {
    DataError::new("the schema is PROTOBUF, which needs a prost message and not a serde type")
}

fn check_size(text: &str, bytes_max: usize) -> Result<(), SchemaError> {
    if text.len() > bytes_max {
        return Err(SchemaError::Limit(format!(
            "the schema has {} bytes, and the limit is {bytes_max}; split it with references",
            text.len()
        )));
    }
    Ok(())
}

fn check_imports(format: Format, imports: &[Import]) -> Result<(), SchemaError> {
    let mut names = BTreeSet::new();
    for Import { name, schema } in imports {
        let problem = if schema.format() != format {
            format!("is {}, but the schema is {format}", schema.format())
        } else if !names.insert(name) {
            "is listed twice".to_owned()
        } else {
            continue;
        };
        return Err(SchemaError::invalid(format!(
            "the reference {} {problem}",
            quote(name)
        )));
    }
    Ok(())
}

/// Lists direct and indirect references, the nearest first, and each name with each text once.
fn all_imports(imports: &[Import]) -> Result<Vec<&Import>, SchemaError> {
    let (mut all, mut visited, mut listed) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    let mut lists = VecDeque::from([imports]);
    while let Some(list) = lists.pop_front() {
        for import in list {
            let is_new = visited.insert((&import.name, Arc::as_ptr(&import.schema.0)));
            if is_new && listed.insert((&import.name, import.schema.text())) {
                all.push(import);
                lists.push_back(import.schema.imports());
            }
            if all.len() > REFERENCES_MAX {
                return Err(too_many_references());
            }
        }
    }
    Ok(all)
}

pub(crate) fn too_many_references() -> SchemaError {
    SchemaError::Limit(format!(
        "the schema has more than {REFERENCES_MAX} direct and indirect references; merge some"
    ))
}
