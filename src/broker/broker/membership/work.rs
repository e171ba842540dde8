//! Supplies the broker's part of this node's work reports: periodic health reports on replica streams, disks and
//! failing requests, from which the active controller detects partial failures.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::isolation::Isolation;
use crate::broker::Broker;
use crate::broker::conditions::outcomes::Outcomes;
use crate::broker::publication::Publication;
use crate::broker::streams::stream_follower::FollowerStreams;
use crate::broker::tier::Tiering;
use crate::controller::judge::{BrokerOutcomes, BrokerWork};
use crate::net::Identity;
use crate::quorum::Quorum;
use crate::quorum::work::Worker;
use crate::storage::LogDirs;
use crate::types::cluster_clock::ClusterClock;
use crate::types::gather::Gather;
use crate::types::probes::regressed;
use crate::types::{MetadataIndex, TopicIdPartition};

#[derive(Debug)]
pub(in crate::broker) struct Work {
    pub(in crate::broker) identity: Arc<Identity>,
    pub(in crate::broker) streams: Arc<FollowerStreams>,
    pub(in crate::broker) logs: LogDirs,
    pub(in crate::broker) isolation: Arc<Isolation>,
    pub(in crate::broker) tiering: Arc<Tiering>,
    pub(in crate::broker) publication: Arc<Publication>,
    pub(in crate::broker) outcomes: Arc<Outcomes>,
    pub(in crate::broker) clock: Arc<ClusterClock>,
}

impl Worker for Work {
    fn work(&self) -> BrokerWork {
        BrokerWork {
            broker_epoch: self.identity.broker_epoch(),
            failing_streams: self.streams.failures(),
            sync_time: self.logs.sync_time().map(|(time, dir)| (time, dir.display().to_string())),
            disk_stall: self.logs.stall(),
            bucket: self.tiering.bucket_checks(),
        }
    }

    fn outcomes(&self) -> BrokerOutcomes {
        if regressed!(IgnoreFailingWrites) {
            return BrokerOutcomes::default();
        }
        let (full, are_all_full) = self.logs.out_of_space();
        BrokerOutcomes {
            full_directories: full.iter().map(|it| it.display().to_string()).collect(),
            are_all_full,
            refuses_replication: self.logs.refuses_replication(),
            failing: self.outcomes.failing(&self.logs).into_iter().map(|it| it.0).gather(),
            incomplete: self.outcomes.incomplete.by_partition(),
        }
    }

    fn applied_index(&self) -> Option<MetadataIndex> {
        (!self.isolation.is_suspected()).then(|| self.publication.applied_index())
    }

    fn serve_only(&self, still_led: Option<BTreeSet<TopicIdPartition>>) {
        self.isolation.serve_only(still_led);
    }
}

impl Broker {
    /// The cluster clock: the time that this broker uses, and whether it may currently delete expired data.
    pub fn clock(&self) -> &ClusterClock {
        &self.work.clock
    }

    /// Lets `quorum` include this broker's health in its reports to the controller, and handle recently written
    /// partitions first in a failover.
    pub fn report_to(&self, quorum: &Quorum) {
        quorum.prioritize(self.recent_writes.clone());
        quorum.report_for(Arc::<Work>::downgrade(&self.work));
    }
}
