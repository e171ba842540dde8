//! The file of `group reset-offsets --from-file`: CSV, as `kafka-consumer-groups --export` or a spreadsheet writes it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::str::FromStr;

use crate::cli::output::{count, warn};
use crate::types::text_file::read_text;
use crate::types::{Offset, TopicPartition};

type Offsets = BTreeMap<TopicPartition, Offset>;

const EXPECTED: &str = "expected [GROUP,]TOPIC,PARTITION,OFFSET";
/// The names of the columns in a header. The first is optional.
const COLUMNS: [&str; 4] = ["group", "topic", "partition", "offset"];

pub(super) fn read(path: &Path, group: &str) -> Result<Offsets, String> {
    parse(&read_text(path)?, group).map_err(|problem| format!("{}: {problem}", path.display()))
}

/// The rows that are not blank, each with its line number and without the empty cells at its end. Lines in `text`
/// end in LF.
fn rows(text: &str, delimiter: u8) -> impl Iterator<Item = (u64, Vec<String>)> {
    let mut format = csv::ReaderBuilder::new();
    format.has_headers(false).flexible(true).trim(csv::Trim::All).delimiter(delimiter);
    // Text in memory, with any number of columns, causes no error.
    format.from_reader(text.as_bytes()).into_records().flatten().filter_map(move |row| {
        let mut cells = Vec::from_iter(row.iter().map(str::to_owned));
        while cells.pop_if(|it| it.is_empty()).is_some() {}
        // The position of a row is before the empty lines that precede it.
        let start = row.position()?;
        let rest = text.bytes().skip(start.byte().try_into().ok()?);
        let number = start.line() + rest.take_while(|it| *it == b'\n').count() as u64;
        (!cells.is_empty()).then_some((number, cells))
    })
}

/// If `row` is a header, returns the position of the group's column, if any, and those of the other [`COLUMNS`].
fn find_columns(row: &[String]) -> Option<(Option<usize>, [usize; 3])> {
    let [group, topic, partition, offset] =
        COLUMNS.map(|name| row.iter().position(|it| it.eq_ignore_ascii_case(name)));
    Some((group, [topic?, partition?, offset?]))
}

/// Parses a number that is not negative. An exponent is refused, because a spreadsheet has then rounded the number.
fn whole_number<T: FromStr>(column: &str, cell: &str) -> Result<T, String> {
    let number = cell.strip_suffix(".0").unwrap_or(cell).parse().ok();
    number.filter(|_| !cell.starts_with('-')).ok_or_else(|| {
        format!("the {column} is {cell:?}; {EXPECTED}, with plain digits as in orders,0,1500")
    })
}

fn parse(text: &str, group: &str) -> Result<Offsets, String> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let fits = |delimiter: &u8| rows(&text, *delimiter).next().is_some_and(|it| it.1.len() >= 3);
    let mut lines = rows(&text, (*b",;\t").into_iter().find(fits).unwrap_or(b',')).peekable();
    let (first_number, first) = lines.peek().cloned().unwrap_or_default();
    let (owner_at, positions) = match (find_columns(&first), first.len()) {
        (Some((owner_at, positions)), _) => {
            lines.next();
            let is_unused = |at: &usize| owner_at != Some(*at) && !positions.contains(at);
            let unused = (0..first.len()).filter(is_unused);
            warn(unused.map(|at| format!("the column {:?} is ignored", first[at])));
            (owner_at, positions)
        }
        (None, 0 | 3) => (None, [0, 1, 2]),
        (None, 4) => (Some(0), [1, 2, 3]),
        _ => return Err(format!("line {first_number}: {EXPECTED}, or a header with these names")),
    };

    let (mut offsets, mut others) = (Offsets::new(), BTreeSet::new());
    for (number, mut row) in lines {
        if row.len() > first.len() || positions.iter().chain(&owner_at).any(|at| *at >= row.len()) {
            return Err(format!(
                "line {number} has {}, and line {first_number} has {}; name the group in every line or in none, and write offsets without thousands separators",
                count(row.len(), "column"),
                first.len()
            ));
        }
        let [topic, partition, offset] = positions.map(|at| std::mem::take(&mut row[at]));
        let owner = owner_at.map_or(group, |at| &row[at]);
        let in_line = |problem| format!("line {number}: {problem}");
        let partition = whole_number("partition", &partition).map_err(in_line)?;
        let offset: Offset = whole_number("offset", &offset).map_err(in_line)?;
        let id = TopicPartition { topic: topic.as_str().into(), partition };
        if owner != group {
            others.insert(format!("{owner:?}"));
        } else if offsets.insert(id, offset).is_some_and(|earlier| earlier != offset) {
            return Err(format!(
                "line {number}: an earlier line gives {topic}-{partition} another offset"
            ));
        }
    }
    let others = others.into_iter().reduce(|all, it| format!("{all}, {it}"));
    if offsets.is_empty() {
        let others = others.map(|it| format!("; its group column has {it}"));
        return Err(format!("it has no offset for group {group:?}{}", others.unwrap_or_default()));
    }
    warn(others.map(|it| format!("the lines of other groups are skipped: {it}")));
    Ok(offsets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_cell_may_span_lines_and_errors_name_the_line() {
        let text = ";;\r\ntopic;partition;offset;note\r\n\r\nt;0;5;\"one\r\ntwo\"\r\n \r\n\r\nt;1;";
        let offsets = parse(&format!("{text}7"), "g").unwrap();
        assert_eq!(Vec::from_iter(offsets.into_values()), [5, 7]);
        assert!(parse(&format!("{text}x"), "g").unwrap_err().starts_with("line 8: the offset"));
    }
}
