//! Protobuf: a schema as a file descriptor.
//!
//! Clients send text or a descriptor. Both are compiled and printed, and the printed text is what
//! counts: a schema's descriptor is always the one that this text compiles to.

mod built_in;
mod compile;
mod guard;
mod repairs;
mod walk;

mod item;
mod options;
mod positions;
mod print;
mod upgrade;

mod compatibility;
mod values;

mod decode;
mod encode;
mod spellings;

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::{DynamicMessage, FileDescriptor, MessageDescriptor};

pub use built_in::is_built_in;
pub(crate) use compatibility::compare;
pub use repairs::{name as field_name, value_name};
pub use upgrade::upgrade_protobuf;

use self::compile::Compiled;
use self::positions::Counted;
use self::print::Style;
use self::repairs::Repairs;
use crate::error::quote;
use crate::{DataError, Import, Schema, SchemaError, wire};

pub(crate) struct Protobuf {
    file: FileDescriptor,
    /// The encoded `FileDescriptorProto`, with its custom options.
    encoded: Vec<u8>,
    repairs: Repairs,
    /// The stored text has its own order, so this describes the form that was sent.
    pub(crate) ambiguous_layout: Option<String>,
}

impl Protobuf {
    /// Returns the schema and the text to store. `imports` are all direct and indirect references.
    pub(crate) fn parse(text: &str, imports: &[&Import]) -> Result<(Self, String), SchemaError> {
        let Compiled {
            mut file,
            mut repairs,
            counted,
        } = compile::any(text, imports)?;
        let ambiguous_layout = positions::ambiguity(&file);
        let mut descriptor = compile::reflect(&file)?;
        let written = repairs.for_printing(descriptor.clone());
        let printed = print::text(&file, &written, &counted, Style::Stored)?;
        if printed != text {
            Compiled { file, repairs, .. } = compile::text(&printed, imports)?;
            descriptor = compile::reflect(&file)?;
        }
        let encoded = encode::in_order(&repairs.for_clients(descriptor));
        Ok((
            Self {
                file,
                encoded,
                repairs,
                ambiguous_layout,
            },
            printed,
        ))
    }

    pub(crate) fn normal_text(&self) -> Result<String, SchemaError> {
        let [text] = self.print(&Counted::All, [Style::Normal])?;
        Ok(text)
    }

    pub(crate) fn text_without_extensions(&self) -> Result<String, SchemaError> {
        let [text] = self.print(&Counted::All, [Style::WithoutExtensions])?;
        Ok(text)
    }

    pub(crate) fn text_without_map_entries(&self) -> Result<String, SchemaError> {
        let [text] = self.print(&Counted::Declared(BTreeSet::new()), [Style::Stored])?;
        Ok(text)
    }

    /// Texts that are equal for all prints of a file, and for all of its normal form.
    pub(crate) fn identity_texts(&self) -> Result<[String; 2], SchemaError> {
        self.print(&Counted::All, [Style::Identity, Style::NormalIdentity])
    }

    fn print<const N: usize>(
        &self,
        counted: &Counted,
        styles: [Style; N],
    ) -> Result<[String; N], SchemaError> {
        let written = self.repairs.for_printing(compile::reflect(&self.file)?);
        let mut texts = [const { String::new() }; N];
        for (text, style) in texts.iter_mut().zip(styles) {
            *text = print::text(&self.file, &written, counted, style)?;
        }
        Ok(texts)
    }

    /// Whether the text imports a file whose content comes from a reference.
    pub(crate) fn imports(&self, name: &str) -> bool {
        !is_built_in(name) && self.file.dependencies().any(|it| it.name() == name)
    }

    /// Each schema has a pool of its own, with all its imports.
    pub(crate) fn memory_bytes(&self) -> usize {
        let pool = self.file.parent_pool();
        let members = pool.all_messages().map(|it| 2 + it.fields().len());
        let values = pool.all_enums().map(|it| 2 + it.values().len());
        let methods = pool.services().map(|it| 2 + it.methods().len());
        let parts = members.chain(values).chain(methods).sum::<usize>();
        4096 * pool.files().len()
            + 2000 * (parts + pool.all_extensions().len())
            + 4 * self.encoded.len()
    }

    /// The file whose messages the indexes count. A file without messages can stand for the one
    /// that it imports publicly.
    fn counted_file(&self) -> FileDescriptor {
        let mut public = self.file.public_dependencies();
        match (self.file.messages().len(), public.next(), public.next()) {
            (0, Some(file), None) => file,
            _ => self.file.clone(),
        }
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(&self.encoded)
    }

    pub(crate) fn name(&self) -> Option<String> {
        let first = self.counted_file().messages().next();
        first.map(|it| it.full_name().to_owned())
    }

    pub(crate) fn field_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for message in self.counted_file().messages() {
            names.extend(message.fields().map(|it| repairs::name(&it).to_owned()));
        }
        names
    }

    /// Returns a payload without its message indexes.
    pub(crate) fn data_of<'a>(
        &self,
        name: Option<&str>,
        mut payload: &'a [u8],
    ) -> Result<&'a [u8], DataError> {
        let message = self.read_message(&mut payload)?;
        match name {
            Some(name) if !has_name(&message, name) => Err(DataError::new(format!(
                "the record is a {}, but the reader expects {}",
                message.full_name(),
                quote(name)
            ))),
            _ => Ok(payload),
        }
    }

    /// Reads the message indexes at the start of a payload.
    fn read_message(&self, payload: &mut &[u8]) -> Result<MessageDescriptor, DataError> {
        let indexes = wire::read_indexes(payload)?;
        let inner = |outer: MessageDescriptor, index: &usize| {
            // A map's entry is never a record, so a client that points at one did not count them.
            let message = outer.child_messages().nth(*index)?;
            if message.is_map_entry() {
                return outer
                    .child_messages()
                    .filter(|it| !it.is_map_entry())
                    .nth(*index);
            }
            Some(message)
        };
        let top = self.counted_file().messages().nth(indexes[0]);
        top.and_then(|top| indexes[1..].iter().try_fold(top, inner))
            .ok_or_else(|| {
                DataError::new(format!(
                    "the schema has no message at the indexes {indexes:?}"
                ))
            })
    }

    /// Finds a message of this file, and starts a payload with its indexes.
    fn start_payload(&self, name: Option<&str>) -> Result<(MessageDescriptor, Vec<u8>), DataError> {
        let message = match name {
            None => self
                .counted_file()
                .messages()
                .next()
                .ok_or_else(|| DataError::new("the schema has no message"))?,
            Some(name) => self.find(name)?,
        };
        // A descriptor's path alternates between the number of a list and an index into it.
        let indexes = message
            .path()
            .iter()
            .skip(1)
            .step_by(2)
            .map(|it| *it as usize);
        let start = wire::write_indexes(&indexes.collect::<Vec<_>>());
        Ok((message, start))
    }

    fn find(&self, name: &str) -> Result<MessageDescriptor, DataError> {
        let (pool, file) = (self.file.parent_pool(), self.counted_file());
        let is_own = |it: &MessageDescriptor| it.parent_file() == file && !it.is_map_entry();
        if let Some(message) = pool.get_message_by_name(name).filter(is_own) {
            return Ok(message);
        }
        let mut found = pool
            .all_messages()
            .filter(is_own)
            .filter(|it| has_name(it, name));
        let problem = match (found.next(), found.next()) {
            (Some(message), None) => return Ok(message),
            (None, _) => "no message has",
            _ => "several messages have",
        };
        let all = pool.all_messages().filter(is_own).take(20);
        let all: Vec<_> = all.map(|it| it.full_name().to_owned()).collect();
        let (name, all) = (quote(name), all.join(", "));
        Err(DataError::new(format!(
            "{problem} the name {name}; use one of {all}"
        )))
    }
}

/// Decodes a payload of a Protobuf schema.
pub fn decode_dynamic(schema: &Schema, payload: &[u8]) -> Result<DynamicMessage, DataError> {
    schema.protobuf()?.decode(payload)
}

/// Whether `name` is the message's full name, or its last parts.
fn has_name(message: &MessageDescriptor, name: &str) -> bool {
    let before = message
        .full_name()
        .strip_suffix(name.trim_start_matches('.'));
    before.is_some_and(|it| it.is_empty() || it.ends_with('.'))
}
