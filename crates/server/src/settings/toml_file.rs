//! Kafka's keys in TOML, as tables or dotted keys: `[log] dirs = ["a", "b"]` is `log.dirs=a,b`.

use anyhow::{Result, anyhow, bail};
use toml::{Table, Value};

/// Parses keys and values.
///
/// # Errors
/// The text is not valid TOML, or a value has a type that no setting has.
pub(crate) fn parse(text: &str) -> Result<Vec<(String, String)>> {
    // The whole error quotes the line, which can have a secret.
    let table: Table = text.parse().map_err(|error: toml::de::Error| {
        let before = text.bytes().take(error.span().map_or(0, |span| span.start));
        anyhow!(
            "invalid TOML in line {}: {}",
            1 + before.filter(|byte| *byte == b'\n').count(),
            error.message()
        )
    })?;
    let mut out = Vec::new();
    flatten("", &table, &mut out)?;
    Ok(out)
}

fn flatten(prefix: &str, table: &Table, out: &mut Vec<(String, String)>) -> Result<()> {
    for (name, value) in table {
        let key = if prefix.is_empty() {
            name.clone()
        } else {
            format!("{prefix}.{name}")
        };
        match value {
            Value::Table(inner) => flatten(&key, inner, out)?,
            Value::Array(items) => {
                let items: Result<Vec<String>> =
                    items.iter().map(|item| scalar(&key, item)).collect();
                out.push((key, items?.join(",")));
            }
            value => {
                let text = scalar(&key, value)?;
                out.push((key, text));
            }
        }
    }
    Ok(())
}

fn scalar(key: &str, value: &Value) -> Result<String> {
    Ok(match value {
        Value::String(text) => text.clone(),
        Value::Integer(number) => number.to_string(),
        Value::Float(number) => number.to_string(),
        Value::Boolean(flag) => flag.to_string(),
        Value::Datetime(_) | Value::Array(_) | Value::Table(_) => {
            bail!("{key}: a setting cannot be a {}", value.type_str())
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_become_dotted_keys_and_arrays_lists() {
        let text = "num.partitions = 3\n[log]\ndirs = [\"a\", \"b\"]\nretention.ms = 5\n[auto.create.topics]\nenable = true\n";
        let mut parsed = parse(text).unwrap();
        parsed.sort();
        let expected = [
            ("auto.create.topics.enable", "true"),
            ("log.dirs", "a,b"),
            ("log.retention.ms", "5"),
            ("num.partitions", "3"),
        ];
        let expected: Vec<_> = expected
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
            .collect();
        assert_eq!(parsed, expected);
        assert!(parse("a = 1979-05-27").is_err());
        assert!(parse("a = ").is_err());
    }
}
