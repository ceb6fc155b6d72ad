//! Our side of the comparisons with other programs, for the live run and for the recorded sample.

use ottla_schema::{Format, Import, Level, Policy, Schema, SchemaError, check};
use serde_json::{Value, json};

/// A question has a `format`, and either a `reader` and a `writer`, or a `schema` with `imports`.
pub fn answer(question: &Value) -> Value {
    try_answer(question).unwrap_or_else(|error| json!({ "error": error.to_string() }))
}

fn try_answer(question: &Value) -> Result<Value, SchemaError> {
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let format: Format = text(&question["format"]).parse().expect("a format");
    let mut imports = Vec::new();
    for (name, source) in question["imports"].as_object().into_iter().flatten() {
        let (name, schema) = (
            name.clone(),
            Schema::parse(format, &text(source), &imports)?,
        );
        imports.push(Import { name, schema });
    }
    let parse = |key| Schema::parse(format, &text(&question[key]), &imports);
    if question.get("schema").is_some() {
        let schema = parse("schema")?;
        let normal = schema.normalized()?;
        return Ok(
            json!({ "text": schema.text(), "normal": normal.text(), "serialized": schema.serialized() }),
        );
    }
    let (reader, writer) = (parse("reader")?, parse("writer")?);
    let mut findings = check(Level::Backward, Policy::Strict, &reader, &[writer])?;
    // The other programs ask only whether a record can be read. `values.rs` tests these rules.
    findings.retain(|it| !it.alters_values());
    let examples: Vec<_> = findings
        .iter()
        .filter_map(|it| it.example.as_deref())
        .collect();
    Ok(json!({ "compatible": findings.is_empty(), "examples": examples, "text": reader.text() }))
}
