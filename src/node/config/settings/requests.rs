//! Limits on what clients may request, and the windows of client quotas.

use std::time::Duration;

use crate::config::keys::*;
use crate::config::{INT_MAX, Reader};
use crate::security::quota::{QuotaSettings, Windows};

#[derive(Debug)]
pub(crate) struct RequestSettings {
    pub(crate) delete_topic_enable: bool,
    /// The most partitions in one DescribeTopicPartitions response.
    pub(crate) partitions_per_page_max: usize,
    pub(crate) quotas: QuotaSettings,
}

impl RequestSettings {
    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        let mut windows = |count, size| Windows {
            count: reader.clamped(count, 1, 1..=100_000),
            size: Duration::from_secs(reader.clamped(size, 1, 1..=86_400)),
        };
        let quotas = QuotaSettings {
            clients: windows(QUOTA_WINDOWS, QUOTA_WINDOW_SIZE),
            mutations: windows(MUTATION_WINDOWS, MUTATION_WINDOW_SIZE),
        };
        Self {
            delete_topic_enable: reader.boolean(DELETE_TOPICS),
            partitions_per_page_max: reader.number(PARTITIONS_PER_RESPONSE, 1..=INT_MAX),
            quotas,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, Settings};

    fn load(settings: &[(&str, &str)]) -> Result<QuotaSettings, String> {
        let settings = settings.iter().chain(&[("node.id", "1")]);
        let settings: Vec<_> = settings.map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        let config = Config::load(None, &settings).map_err(|it| it.to_string())?;
        Ok(Settings::of(&config).unwrap().requests.quotas)
    }

    #[test]
    fn quota_windows_are_read_and_must_be_positive() {
        assert_eq!(load(&[]), Ok(QuotaSettings::default()));
        let keys = [QUOTA_WINDOWS, QUOTA_WINDOW_SIZE, MUTATION_WINDOWS, MUTATION_WINDOW_SIZE];
        let read = load(&Vec::from_iter(keys.into_iter().zip(["2", "3", "4", "5"]))).unwrap();
        let read = [read.clients, read.mutations].map(|it| (it.count, it.size.as_secs()));
        assert_eq!(read, [(2, 3), (4, 5)]);
        for key in keys {
            assert!(load(&[(key, "0")]).unwrap_err().contains(key));
        }
    }
}
