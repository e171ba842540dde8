//! Follows the cursor of `GET /v1/topics/{topic}/records` from page to page.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::admin::items;
use super::trial::{Done, Miss};
use crate::types::time;

/// A read of all pages. It may take any time, as long as it keeps finding new records.
#[derive(Debug)]
pub(super) struct Pages {
    /// The query parameter that selects the next page.
    pub(super) position: String,
    /// The partitions and offsets of the records so far.
    seen: BTreeSet<[Option<i64>; 2]>,
    stall_max: Duration,
    advanced: Instant,
}

impl Pages {
    pub(super) fn new(stall_max: Duration) -> Self {
        let position = "until=latest".to_owned();
        Self { position, seen: BTreeSet::new(), stall_max, advanced: time::now() }
    }

    /// Moves past `page`, and returns false if it was the last. Fails if no page has had a new record for `stall_max`.
    pub(super) fn advance(&mut self, page: &Value) -> Done<bool> {
        if page["at_end"] == true {
            return Ok(false);
        }
        self.position = format!("cursor={}", page["cursor"].as_str().unwrap_or_default());
        let (count, records) = (self.seen.len(), items(&page["records"]));
        self.seen.extend(records.map(|it| ["partition", "offset"].map(|key| it[key].as_i64())));
        if self.seen.len() > count {
            self.advanced = time::now();
        } else if self.advanced.elapsed() >= self.stall_max {
            return Err(Miss::unknown(format!("it does not end; {}", self.position)));
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_read_that_finds_no_new_records_runs_out_of_time() {
        let mut pages = Pages::new(Duration::ZERO);
        let mut advance = |partition: i32, offset: i64, at_end: bool| {
            let records = [json!({ "partition": partition, "offset": offset })];
            let page = json!({ "records": records, "cursor": "c", "at_end": at_end });
            pages.advance(&page).map_err(|miss| miss.text)
        };
        assert_eq!(advance(0, 0, false), Ok(true));
        assert_eq!(advance(0, 1, false), Ok(true));
        assert_eq!(advance(1, 0, false), Ok(true));
        assert_eq!(advance(0, 1, false), Err("it does not end; cursor=c".to_owned()));
        assert_eq!(advance(0, 1, true), Ok(false));
    }
}
