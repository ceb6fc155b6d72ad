//! The CSV file of `--reset-offsets --from-file`.

use std::collections::BTreeMap;
use std::path::Path;

use admin::text_file;
use anyhow::Result;
use client::TopicPartition;
use text::escape::from_csv;

use crate::usage;

const HEADER: [&str; 4] = ["group", "topic", "partition", "offset"];

/// Reads the offsets of a group from rows of `GROUP,TOPIC,PARTITION,OFFSET`. For one group, its name can be left out.
///
/// # Errors
/// A row cannot be read, even if it belongs to another group.
pub(super) fn read(
    path: &Path,
    group: &str,
    is_only_group: bool,
) -> Result<BTreeMap<TopicPartition, i64>> {
    parse(&text_file::read(path)?, group, is_only_group)
        .map_err(|why| usage(format!("{}: {why}", path.display())))
}

fn parse(
    text: &str,
    group: &str,
    is_only_group: bool,
) -> Result<BTreeMap<TopicPartition, i64>, String> {
    // The text has `\n` for each line end, also inside a name.
    let group = &group.replace("\r\n", "\n").replace('\r', "\n");
    let mut reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(delimiter(text))
        .from_reader(text.as_bytes());
    let mut offsets = BTreeMap::new();
    for row in reader.records() {
        let row = row.map_err(|error| error.to_string())?;
        // The position of a row is before the empty lines that precede it.
        let start = row.position().map_or(0, |it| it.byte() as usize);
        let rest = text[start..].trim_start_matches('\n');
        let mut fields = Vec::from_iter(row.iter().map(unpadded));
        // Between quotes, white space belongs to the name: `"a "` is another group than `a`.
        if rest.starts_with('"') && row.len() > 3 {
            fields[0] = &row[0];
        }
        fields.iter_mut().for_each(|it| *it = from_csv(it));
        while fields.pop_if(|it| it.is_empty()).is_some() {}
        let names = fields.iter().rev().map(|it| it.to_lowercase());
        let is_header = fields.len() >= 3 && names.eq(HEADER.into_iter().rev().take(fields.len()));
        if fields.is_empty() || is_header {
            continue;
        }
        let wrong = |why: &str| {
            let number = 1 + text[..text.len() - rest.len()].matches('\n').count();
            let line = rest.lines().next().unwrap_or_default();
            format!("line {number}: `{line}` is not GROUP,TOPIC,PARTITION,OFFSET: {why}")
        };
        let found = offset_of(&fields, group, is_only_group).map_err(wrong)?;
        if let Some((at, offset)) = found
            && offsets.insert(at, offset).is_some_and(|it| it != offset)
        {
            return Err(wrong("an earlier row has another offset for its partition"));
        }
    }
    Ok(offsets)
}

/// Spreadsheets separate fields by semicolons where the comma is the decimal sign, or by tabs.
fn delimiter(text: &str) -> u8 {
    let outside_quotes = String::from_iter(text.split('"').step_by(2));
    let first = outside_quotes
        .trim_start_matches(['\n', ' '])
        .lines()
        .next()
        .unwrap_or_default();
    let separates = |sign: &u8| first.trim_end().bytes().filter(|it| it == sign).count() >= 2;
    b",;\t".iter().copied().find(separates).unwrap_or(b',')
}

/// The CSV reader leaves the quotes of a field that starts with a space.
fn unpadded(field: &str) -> &str {
    let quoted = field
        .trim()
        .strip_prefix('"')
        .filter(|_| field.starts_with(' '));
    (quoted.and_then(|it| it.strip_suffix('"'))).unwrap_or(field.trim())
}

/// `None` if the row belongs to another group.
fn offset_of(
    fields: &[&str],
    group: &str,
    is_only_group: bool,
) -> Result<Option<(TopicPartition, i64)>, &'static str> {
    const DIGITS: &str = "write the partition and the offset as digits without separators";
    let [name @ .., topic, partition, offset] = fields else {
        return Err("it has too few fields");
    };
    let is_number = |text: &str| text.bytes().all(|it| it.is_ascii_digit());
    let is_own = match name {
        [] if is_only_group => true,
        [] => return Err("it needs the group, because the command has several"),
        _ if name.join(",") == group => true,
        // `orders,0,1,200` is the offset 1,200, and not a row of the group `orders` for the topic `0`.
        [_] if is_only_group && is_number(topic) && offset.len() == 3 => return Err(DIGITS),
        [_] => false,
        _ => return Err("it has too many fields"),
    };
    let is_of_name = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    if topic.is_empty() || !topic.chars().all(is_of_name) {
        return Err("the name of the topic is not valid");
    }
    let at = TopicPartition::new(*topic, partition.parse().map_err(|_| DIGITS)?);
    let offset = offset.parse().map_err(|_| DIGITS)?;
    Ok(is_own.then_some((at, offset)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_that_programs_and_spreadsheets_write() {
        let expected = [(0, 100), (1, 1200)].map(|(it, to)| (TopicPartition::new("t", it), to));
        for text in [
            "t,0,100\nt,1,1200\n\n",
            "\"t\",\"0\",\"100\"\n t , 1, \"1200\"",
            "\"a,b\",t,0,100\nother,t,0,5\na,b,t,1,1200\n",
            "Topic;Partition;Offset\nt;0;100;\n;;\nt;1;1200\n",
            "t\t0\t100\nt\t1\t1200\nt\t1\t1200\n",
        ] {
            assert_eq!(
                parse(text, "a,b", true),
                Ok(expected.clone().into()),
                "{text}"
            );
        }
    }

    #[test]
    fn a_row_that_cannot_be_read_is_named() {
        for row in [
            "t,1,\"1,200\"",
            "t,1,1,200",
            "t,1,1,200,000",
            "t,1,1.2E+03",
            "t,1",
            "t,0,7",
            "t t,1,5",
            "\"t,1,5",
            "other,t,one,5",
        ] {
            let error = parse(&format!("t,0,100\n\n{row}\n"), "g", true).unwrap_err();
            assert!(error.starts_with(&format!("line 3: `{row}`")), "{error}");
        }
        assert!(parse("t,0,100\n", "g", false).is_err());
    }
}
