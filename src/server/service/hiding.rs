//! Removes the names of topics that the caller may not describe from the refusals of the controller, which does not know
//! the caller's permissions.
//!
//! Invariant: a refusal that may name another topic never passes unless its reason is understood. The controller may run
//! another release.

use crate::controller::{ControllerRequest, OperationRequest, Refusal, check_topic_name};
use crate::protocol::{ErrorCode, RefusalReason};

/// Hides names in the refusals of one request.
pub(super) struct Hiding<F> {
    may_describe: F,
    is_drain: bool,
    /// The names of the topics that the request creates, in its order.
    new_names: Vec<String>,
}

impl<F: Fn(&str) -> bool> Hiding<F> {
    pub(super) fn of(request: &ControllerRequest, may_describe: F) -> Self {
        use ControllerRequest::{CreateTopics, Drain, Operation};
        let is_drain = matches!(request, Drain { .. } | Operation(OperationRequest::Drain { .. }));
        let new_names = match request {
            CreateTopics { topics, .. } => topics.iter().map(|it| it.name.clone()).collect(),
            _ => Vec::new(),
        };
        Self { may_describe, is_drain, new_names }
    }

    /// For the refusal of the whole request.
    pub(super) fn of_request(&self, refusal: Refusal) -> Refusal {
        self.of_known(&refusal).unwrap_or_else(|| match refusal.code {
            code @ ErrorCode::PolicyViolation if self.is_drain => Refusal::new(
                code,
                "the drain would stop a partition or its writes; see `kontiki cluster health`, or force the drain",
            ),
            _ => refusal,
        })
    }

    /// For the results of a request that creates topics.
    pub(super) fn in_creations<T>(&self, results: &mut [Result<T, Refusal>]) {
        for (index, result) in results.iter_mut().enumerate() {
            if let Err(refusal) = result
                && refusal.code == ErrorCode::InvalidTopicException
            {
                let name = self.new_names.get(index).cloned().unwrap_or_default();
                // A name is refused either for its form or for a collision.
                *refusal = self
                    .of_known(refusal)
                    .or_else(|| check_topic_name(&name).err())
                    .unwrap_or_else(|| {
                        RefusalReason::NameCollision { name, existing: None }.into()
                    });
            }
        }
    }

    fn of_known(&self, refusal: &Refusal) -> Option<Refusal> {
        let mut reason = *refusal.reason.clone()?;
        match &mut reason {
            RefusalReason::NameCollision { existing, .. } => {
                existing.take_if(|it| !(self.may_describe)(it));
            }
            RefusalReason::LastInSyncReplica { partition, .. } => {
                partition.take_if(|it| !(self.may_describe)(&it.topic));
            }
            // These name only brokers, and the topics that the request changes.
            RefusalReason::DrainStopsWrites { .. } | RefusalReason::OverLimits(_) => {}
            RefusalReason::OutdatedAccess => return None,
        }
        Some(reason.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::CreatableTopic;
    use crate::types::{NodeId, TopicId, TopicPartition};

    fn hiding(request: &ControllerRequest) -> Hiding<fn(&str) -> bool> {
        Hiding::of(request, |name| name.starts_with("open"))
    }

    #[test]
    fn a_collision_names_only_a_topic_that_the_caller_may_describe() {
        let shown = |name: &str, refusal: Refusal| {
            let topics = vec![CreatableTopic {
                name: name.to_owned(),
                topic_id: TopicId::ZERO,
                partition_count: 1,
                replication_factor: 1,
                assignments: Default::default(),
                configs: Vec::new(),
            }];
            let mut results = [Err::<(), _>(refusal)];
            hiding(&ControllerRequest::CreateTopics { topics, validate_only: false })
                .in_creations(&mut results);
            results[0].clone().unwrap_err()
        };
        let collision = |name: &str, existing: Option<&str>| {
            let (name, existing) = (name.to_owned(), existing.map(str::to_owned));
            Refusal::from(RefusalReason::NameCollision { name, existing })
        };
        let open = collision("open_a", Some("open.a"));
        assert_eq!(shown("open_a", open.clone()), open);
        assert_eq!(shown("a_b", collision("a_b", Some("a.b"))), collision("a_b", None));
        let with_reason = Refusal { message: "too close".to_owned(), ..open.clone() };
        assert_eq!(shown("open_a", with_reason), open);
        let reworded = Refusal::new(ErrorCode::InvalidTopicException, "a_b is too close to a.b");
        assert_eq!(shown("a_b", reworded.clone()), collision("a_b", None));
        assert_eq!(Err(shown("a b", reworded)), check_topic_name("a b"));
    }

    #[test]
    fn a_refused_drain_names_only_a_partition_that_the_caller_may_describe() {
        let node_id = NodeId(1);
        let last = |partition| {
            let partition = TopicPartition::parse(partition);
            Refusal::from(RefusalReason::LastInSyncReplica { node_id, partition })
        };
        let reworded = Refusal::new(ErrorCode::PolicyViolation, "secret-0 needs node 1");
        let operation = OperationRequest::Drain { node_id, force: false, validate_only: true };
        for request in
            [ControllerRequest::Drain { node_id }, ControllerRequest::Operation(operation)]
        {
            let shown = |refusal| hiding(&request).of_request(refusal);
            assert_eq!(shown(last("open-0")), last("open-0"));
            assert!(shown(last("secret-0")).message.contains("replica of a partition, which"));
            let general = shown(reworded.clone());
            assert!(general.code == reworded.code && !general.message.contains("secret"));
        }
        let other = hiding(&ControllerRequest::DescribeQuorum).of_request(reworded.clone());
        assert_eq!(other, reworded);
    }
}
