//! Checks the offsets and record counts that the HTTP API reports for a topic against reads from the
//! partition leader before and after.

use serde_json::Value;

use super::admin::items;
use super::trial::{Done, Miss, Trial};
use super::wire::Whom;
use crate::model::{Anomaly, Contents, Finding, Partition};
use crate::protocol::kafka::{TIMESTAMP_EARLIEST, TIMESTAMP_LATEST};

fn contents(row: &Value) -> Option<Contents> {
    let number = |name: &str| row["contents"][name].as_i64();
    Some(Contents {
        start_offset: number("start_offset")?,
        end_offset: number("end_offset")?,
        record_count: number("record_count")?,
    })
}

impl Trial {
    pub(super) async fn inspect_contents(&mut self, partition: &Partition) -> Done<Vec<Finding>> {
        let leader = self.leader(partition).ok_or_else(|| Miss::unknown("no leader"))?;
        let before = (
            self.list_offset(Whom::Node(leader), partition, TIMESTAMP_EARLIEST).await?,
            self.list_offset(Whom::Node(leader), partition, TIMESTAMP_LATEST).await?,
        );
        let path = format!("/v1/topics/{}?contents=true", partition.topic);
        let topic = self.change("GET", &path, Value::Null).await?;
        let rows: Vec<_> = items(&topic["partitions"]).map(contents).collect();
        let told = usize::try_from(partition.index).ok().and_then(|index| *rows.get(index)?);
        let unknown =
            || Miss::unknown(format!("they are unknown: {}", topic["contents"]["unknown"]));
        let told = told.ok_or_else(unknown)?;
        let after = self.read_replica(partition, leader).await?;
        let mut findings = self.model.judge_contents(partition, before, told, &after);

        let sum: Option<i64> = rows.iter().map(|row| row.map(|it| it.record_count)).sum();
        let total = topic["contents"]["record_count"].as_i64();
        if total != sum {
            let text = format!("the topic counts {total:?} records, and its partitions {sum:?}");
            findings.push(Finding::new(Anomaly::Phantom, Some(partition), text));
        }
        Ok(findings)
    }
}
