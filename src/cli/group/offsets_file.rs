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

/// The cells of a line, without the empty ones at its end.
fn split(line: &str, delimiter: u8) -> Vec<String> {
    let mut format = csv::ReaderBuilder::new();
    format.has_headers(false).trim(csv::Trim::All).delimiter(delimiter);
    let row = format.from_reader(line.trim().as_bytes()).into_records().flatten().next();
    let mut cells = Vec::from_iter(row.iter().flatten().map(str::to_owned));
    while cells.pop_if(|it| it.is_empty()).is_some() {}
    cells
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
    let text = text.replace("\r\n", "\n");
    let is_blank = |line: &str| line.chars().all(|it| it.is_whitespace() || ",;".contains(it));
    let lines = (1_usize..).zip(text.split(['\r', '\n'])).filter(|(_, line)| !is_blank(line));
    let mut lines = lines.peekable();
    let (first_number, first) = lines.peek().copied().unwrap_or_default();
    let delimiter = (*b",;\t").into_iter().find(|it| split(first, *it).len() >= 3).unwrap_or(b',');
    let first = split(first, delimiter);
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
    for (number, line) in lines {
        let mut row = split(line, delimiter);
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
