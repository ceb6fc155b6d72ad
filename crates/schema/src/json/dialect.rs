//! Rewrites a copy of a schema, so that the library reads it as other registries do. The stored text
//! stays as it is.

use jsonschema::Draft;
use serde_json::{Map, Value};

use super::pattern;
use crate::tree::too_deep_schema;
use crate::{DEPTH_MAX, SchemaError};

/// These keywords map names to subschemas.
const MAPS: [&str; 6] = [
    "$defs",
    "definitions",
    "dependencies",
    "dependentSchemas",
    "patternProperties",
    "properties",
];
/// These keywords hold documents.
const DATA: [&str; 4] = ["const", "default", "enum", "examples"];
const ANNOTATIONS: [&str; 5] = [
    "$comment",
    "contentEncoding",
    "contentMediaType",
    "description",
    "format",
];
/// The comparison needs two of those, so they stay under names that the library ignores.
pub(super) const FORMAT: &str = "x-ottla-format";
pub(super) const ENCODING: &str = "x-ottla-encoding";

/// Returns the schema's draft, and adds the depth of each `$ref` to `reference_depths`.
pub(super) fn respell(
    schema: &mut Value,
    reference_depths: &mut Vec<usize>,
) -> Result<Draft, SchemaError> {
    if let Some(members) = schema.as_object_mut() {
        share_definitions(members);
    }
    drop_opaque_id(schema);
    subschema(schema, Draft::Draft7, 1, reference_depths)?;
    Ok(Draft::Draft7.detect(schema))
}

/// A `$ref` can lead into any keyword, so each object outside the known data counts as a subschema.
fn subschema(
    value: &mut Value,
    outer: Draft,
    depth: usize,
    depths: &mut Vec<usize>,
) -> Result<(), SchemaError> {
    let named = Draft::Draft7.detect(value);
    let members = match value {
        Value::Array(items) => {
            return (items.iter_mut()).try_for_each(|it| subschema(it, outer, depth, depths));
        }
        Value::Object(_) if depth > DEPTH_MAX => return Err(too_deep_schema()),
        Value::Object(members) => members,
        _ => return Ok(()),
    };
    let draft = match members.get("$schema").and_then(Value::as_str) {
        None => outer,
        Some(uri) if named == Draft::Unknown || uri.contains("json-schema.org/schema") => {
            members.shift_remove("$schema");
            outer
        }
        Some(_) => named,
    };
    keywords(members, draft);
    let references = ["$ref", "$dynamicRef", "$recursiveRef"];
    depths.extend(
        references
            .iter()
            .filter(|it| members.contains_key(**it))
            .map(|_| depth - 1),
    );
    for (keyword, inner) in members {
        match inner {
            _ if DATA.contains(&keyword.as_str()) => {}
            Value::Object(map) if MAPS.contains(&keyword.as_str()) => {
                (map.values_mut()).try_for_each(|it| subschema(it, draft, depth + 1, depths))?;
            }
            _ => subschema(inner, draft, depth + 1, depths)?,
        }
    }
    Ok(())
}

fn keywords(members: &mut Map<String, Value>, draft: Draft) {
    for (keyword, unknown) in [("format", FORMAT), ("contentEncoding", ENCODING)] {
        if let Some(text) = members.get(keyword).filter(|it| it.is_string()).cloned() {
            members.insert(unknown.to_owned(), text);
        }
    }
    members.retain(|key, value| !ANNOTATIONS.contains(&key.as_str()) || value.is_object());
    for (inclusive, exclusive) in [
        ("minimum", "exclusiveMinimum"),
        ("maximum", "exclusiveMaximum"),
    ] {
        // Files without a known `$schema` are often of draft 4, in which this is a flag.
        if let (Some(&Value::Bool(is_set)), true) = (members.get(exclusive), draft > Draft::Draft4)
        {
            members.shift_remove(exclusive);
            if let Some(bound) = is_set.then(|| members.shift_remove(inclusive)).flatten() {
                members.insert(exclusive.to_owned(), bound);
            }
        }
    }
    members.retain(|key, value| {
        !matches!(key.as_str(), "minItems" | "minLength" | "minProperties")
            || value.as_i64().is_none_or(|it| it >= 0)
    });
    // Draft 3 marks a property itself. Later drafts ignore that on a value that is no object.
    let kind = members.get("type").and_then(Value::as_str);
    if kind.is_some_and(|it| it != "object")
        && members.get("required").is_some_and(Value::is_boolean)
    {
        members.shift_remove("required");
    }
    if let Some(Value::String(text)) = members.get_mut("pattern") {
        *text = pattern::respell(text);
    }
    if let Some(Value::Object(map)) = members.get_mut("patternProperties") {
        let entries = std::mem::take(map).into_iter();
        *map = entries
            .map(|(key, it)| (pattern::respell(&key), it))
            .collect();
    }
    for keyword in ["$ref", draft.id_keyword()] {
        if let Some(Value::String(uri)) = members.get_mut(keyword) {
            *uri = escape_uri(if uri == "#/" { "#" } else { uri });
        }
    }
}

/// No relative URI can start from an id like `urn:shop:order`. Java then takes that URI as it is.
fn drop_opaque_id(schema: &mut Value) {
    let keyword = Draft::Draft7.detect(schema).id_keyword();
    let id = schema
        .get(keyword)
        .and_then(Value::as_str)
        .unwrap_or_default();
    let id = id.trim_end_matches('#').to_owned();
    if !id.contains(':') || id.contains(":/") {
        return;
    }
    let is_relative = |uri: &str| {
        let name = uri.split('#').next().unwrap_or_default();
        !name.is_empty() && !name.contains(':')
    };
    let mut has_relative = false;
    each_uri(schema, &["$ref", keyword], &mut |uri| {
        has_relative |= is_relative(uri)
    });
    if has_relative {
        schema[keyword] = "#".into();
        each_uri(schema, &["$ref"], &mut |uri| match uri.strip_prefix(&id) {
            Some("") => *uri = "#".to_owned(),
            Some(fragment) if fragment.starts_with('#') => *uri = fragment.to_owned(),
            _ => {}
        });
    }
}

fn each_uri(value: &mut Value, keywords: &[&str], visit: &mut dyn FnMut(&mut String)) {
    match value {
        Value::Array(items) => items
            .iter_mut()
            .for_each(|it| each_uri(it, keywords, visit)),
        Value::Object(members) => {
            for (key, inner) in members {
                match inner {
                    Value::String(uri) if keywords.contains(&key.as_str()) => visit(uri),
                    _ => each_uri(inner, keywords, visit),
                }
            }
        }
        _ => {}
    }
}

/// Other registries find `#/$defs/name` among the `definitions` too.
fn share_definitions(root: &mut Map<String, Value>) {
    let Some(Value::Object(definitions)) = root.get("definitions") else {
        return;
    };
    let pointer = |name| serde_json::json!({ "$ref": format!("#/definitions/{name}") });
    let names = definitions
        .keys()
        .filter(|it| !it.contains(['/', '~', '%']));
    let links: Vec<_> = names.map(|name| (name.clone(), pointer(name))).collect();
    if let Value::Object(defs) = root.entry("$defs").or_insert_with(|| Map::new().into()) {
        for (name, link) in links {
            defs.entry(name).or_insert(link);
        }
    }
}

/// Escapes what generators leave in the names of definitions, such as `List<Order>`.
pub(super) fn escape_uri(uri: &str) -> String {
    let (mut out, mut is_fragment) = (String::new(), false);
    for (at, byte) in uri.bytes().enumerate() {
        let is_escape = || {
            let digits = uri.as_bytes().get(at + 1..at + 3);
            digits.is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit))
        };
        let is_allowed = match byte {
            b'%' => is_escape(),
            b'#' => !std::mem::replace(&mut is_fragment, true),
            b'[' | b']' => !is_fragment,
            _ => byte.is_ascii_graphic() && !b"\"<>\\^`{|}".contains(&byte),
        };
        match is_allowed {
            true => out.push(char::from(byte)),
            false => out += &format!("%{byte:02X}"),
        }
    }
    out
}
