//! Tests of the three formats through the crate's public API.

mod answer;
mod avro;
mod foreign;
mod indexes;
mod json;
mod levels;
mod limits;
mod properties;
mod protobuf;
mod recorded;
mod values;
mod wire;

use ottla_schema::{Format, Import, Level, Policy, Schema, check};

fn parse(format: Format, text: &str) -> Schema {
    Schema::parse(format, text, &[]).expect("the schema is valid")
}

fn import(name: &str, schema: &Schema) -> Import {
    Import {
        name: name.to_owned(),
        schema: schema.clone(),
    }
}

#[track_caller]
fn assert_error<T: std::fmt::Debug>(result: Result<T, impl ToString>, part: &str) {
    let error = result
        .map_err(|it| it.to_string())
        .expect_err("it is refused");
    assert!(error.contains(part), "{error:?} lacks {part:?}");
}

/// Returns `RULE path` for each finding, and the example if there is one.
fn findings(policy: Policy, reader: &Schema, writer: &Schema) -> String {
    let found = check(
        Level::Backward,
        policy,
        reader,
        std::slice::from_ref(writer),
    );
    let lines = found.expect("the check is cheap").into_iter().map(|it| {
        let example = it.example.map(|it| format!(" {it}")).unwrap_or_default();
        format!("{} {}{example}", it.rule, it.path)
    });
    lines.collect::<Vec<_>>().join("; ")
}

/// Checks each line of a table `writer | reader | findings`. `complete` makes a schema of a cell.
#[track_caller]
fn check_table(format: Format, policy: Policy, complete: impl Fn(&str) -> String, table: &str) {
    let mut wrong = Vec::new();
    for line in table.lines().filter(|it| !it.trim().is_empty()) {
        let cells: Vec<_> = line.split(" |").map(str::trim).collect();
        let [writer, reader] = [0, 1].map(|at| parse(format, &complete(cells[at])));
        let found = findings(policy, &reader, &writer);
        if found != cells[2] {
            wrong.push(format!("{}\n    found: {found}", line.trim()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
