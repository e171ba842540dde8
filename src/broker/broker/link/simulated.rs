//! The cluster link commands that the simulator issues as an operator, and the mirror state that it observes.

use std::collections::BTreeMap;

use crate::controller::ControllerRequest;
use crate::controller::envelope::Request;
use crate::controller::link::{ChangeLink, LinkChange};
use crate::metadata::MetadataImage;
use crate::metadata::link::{Link, LinkOptions, Mirror, MirrorTopic, SourceAccess, Start};
use crate::types::{HostPort, LeaderEpoch, Offset, TopicIdPartition};

/// An operator's command for a link. If its list of topics is empty, the command applies to the whole link.
#[derive(Debug, Clone)]
pub enum Command {
    Create { address: HostPort, cluster_id: String, settings: Vec<(&'static str, &'static str)> },
    Pause(Vec<String>),
    Resume(Vec<String>),
    Failover(Vec<String>),
    Resync(Vec<String>),
    Rejoin(String, Start),
}

impl Command {
    /// Builds the equivalent of `kontiki mirror resync --truncate`, which makes topic `name` a mirror again. `None`
    /// unless the topic is cut over, that is, has stopped mirroring and become writable.
    pub fn rejoin(image: &MetadataImage, name: &str) -> Option<Self> {
        let topic = image.topic(name)?;
        let ids = (0..)
            .take(topic.partitions.len())
            .map(|partition| TopicIdPartition { topic_id: topic.topic_id, partition });
        let rows: Vec<_> = ids.map(|id| MirrorFacts::find(image, id)).collect::<Option<_>>()?;
        let (topic_id, ends) =
            (topic.topic_id, rows.iter().map(|it| Some(it.cut_over?.0)).collect::<Option<_>>()?);
        let is_whole = image.truncation_obstacle(topic_id).is_some()
            || rows.iter().any(|it| it.failure.is_some());
        Some(Self::Rejoin(
            name.to_owned(),
            if is_whole {
                Start::Replace { topic_id }
            } else {
                Start::Adopt { topic_id, ends, since_ms: 0 }
            },
        ))
    }

    /// Converts the command into a controller request for `link`.
    ///
    /// # Panics
    /// If a setting is invalid.
    pub fn request(self, link: &str) -> ControllerRequest {
        let change = match self {
            Self::Create { address, cluster_id, settings } => {
                let mut options = LinkOptions::default();
                for (key, value) in settings {
                    options.set(key, value).expect("a valid link setting");
                }
                LinkChange::Create {
                    access: SourceAccess { bootstrap: vec![address], security: BTreeMap::new() },
                    source_cluster_id: cluster_id,
                    options,
                    pending: BTreeMap::new(),
                }
            }
            Self::Rejoin(topic, start) => {
                let change = LinkChange::Resync { topics: vec![topic.clone()] };
                let mut request = ChangeLink::new(link, change, false);
                request
                    .truncates
                    .extend(matches!(start, Start::Adopt { .. }).then(|| topic.clone()));
                request.starts.insert(topic, start);
                return request.to_request();
            }
            Self::Pause(topics) => LinkChange::Pause { topics },
            Self::Resume(topics) => LinkChange::Resume { topics },
            Self::Failover(topics) => LinkChange::Stop { ends_link: topics.is_empty(), topics },
            Self::Resync(topics) => LinkChange::Resync { topics },
        };
        ChangeLink::new(link, change, false).to_request()
    }
}

/// The state of a mirror partition according to the cluster metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorFacts {
    /// The name of the mirror's state, as `kontiki mirror list` prints it.
    pub state: &'static str,
    pub failure: Option<String>,
    /// True if the mirror topic is about to be replaced by a fresh copy of its source (`kontiki mirror resync`).
    pub is_pending: bool,
    pub skipped: i64,
    /// The local leader epoch in which the partition last became a mirror.
    pub first_epoch: LeaderEpoch,
    /// The end offset of the mirrored records, and the first offset that local clients write. `None` until
    /// the cut-over is complete.
    pub cut_over: Option<(Offset, Offset)>,
}

impl MirrorFacts {
    pub fn find(image: &MetadataImage, id: TopicIdPartition) -> Option<Self> {
        let topic = image.rows::<MirrorTopic>().get(&id.topic_id)?;
        let link = image.rows::<Link>().get(topic.link.as_ref()?)?;
        let row = image.rows::<Mirror>().get(&id)?;
        Some(Self {
            state: row.state(topic.intent, link.is_paused).name(),
            is_pending: link.pending.contains_key(&*image.topic_by_id(id.topic_id)?.name),
            skipped: row.skipped,
            first_epoch: row.first_epoch,
            cut_over: row.cut_over.as_ref().map(|it| it.offset).zip(row.own_from()),
            failure: row.failure,
        })
    }
}
