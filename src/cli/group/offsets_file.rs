//! The file of `group reset-offsets --from-file`: CSV, as `kafka-consumer-groups --export` writes it.

use std::collections::BTreeMap;
use std::path::Path;

use crate::types::text_file::read_text;
use crate::types::{Offset, TopicPartition};

type Offsets = BTreeMap<TopicPartition, Offset>;

pub(super) fn read(path: &Path, group: &str) -> Result<Offsets, String> {
    parse(&read_text(path)?, group).map_err(|problem| format!("{}: {problem}", path.display()))
}

fn parse(text: &str, group: &str) -> Result<Offsets, String> {
    let (mut offsets, mut format) = (Offsets::new(), csv::ReaderBuilder::new());
    format.has_headers(false).trim(csv::Trim::All);
    for (number, line) in (1_usize..).zip(text.replace("\r\n", "\n").split(['\r', '\n'])) {
        let invalid = || {
            format!("line {number}: expected [GROUP,]TOPIC,PARTITION,OFFSET, as in orders,0,1500")
        };
        let Some(row) = format.from_reader(line.trim().as_bytes()).into_records().next() else {
            continue;
        };
        let row = row.map_err(|_| invalid())?;
        let (owner, topic, partition, offset) = match Vec::from_iter(&row)[..] {
            [topic, partition, offset] => (group, topic, partition, offset),
            [owner, topic, partition, offset] => (owner, topic, partition, offset),
            _ => return Err(invalid()),
        };
        let (Ok(partition @ 0..), Ok(offset @ 0..)) =
            (partition.parse::<i32>(), offset.parse::<Offset>())
        else {
            return Err(invalid());
        };
        let id = TopicPartition { topic: topic.into(), partition };
        if owner == group && offsets.insert(id, offset).is_some_and(|earlier| earlier != offset) {
            return Err(format!(
                "line {number}: an earlier line gives {topic}-{partition} another offset"
            ));
        }
    }
    if offsets.is_empty() {
        Err(format!("it has no offset for group {group:?}"))
    } else {
        Ok(offsets)
    }
}
