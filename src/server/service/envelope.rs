//! Authorizes and dispatches enveloped calls: the versioned native-protocol calls that clients send. New calls are
//! registered here.
//!
//! A call is answered with `Result<Reply, Refusal>`. A change to this cluster is a controller request, and is audited
//! as such. A call that acts on a cluster link's source writes its own audit event.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::command_checks::{CheckAccess, CheckDeletion, CountHiddenPartitions};
use super::conditions::ObserveCluster;
use super::conditions::bridge_8::ProbeBrokers;
use super::content_calls::{ReportDisks, ReportGroups, ReportTopics};
use super::controller::for_nodes_only;
use super::deleted_topics::{ListDeletedTopics, MeasureDeletedTopics};
use super::hanging_calls::{AbortHanging, ListHanging};
use super::hidden_offsets::CountHiddenOffsets;
use super::hidden_topics::CountHiddenTopics;
use super::key_comparison::CompareKeys;
use super::link_calls::bridge_8::{AskSourceV1, DescribeLinksV2, InspectSourceV1};
use super::link_calls::{
    AskSource, CheckTruncation, CheckWriters, DescribeLinks, ListMirrorTopics, ReadWriteRules,
    ReleaseGroup,
};
use super::protections::ListProtections;
use super::review::facts::ReadFacts;
use super::review::prefix::ReadPrefix;
use super::revocation::HasApplied;
use super::schemas::CallRegistry;
use super::streams_readiness::ExplainStreamsGroup;
use super::tier_calls::{CheckTier, FindRoot, RepairTier, ReportTiers, RestoreTier};
use super::topic_limits::ListLimits;
use super::usage::bridge_8::MeasureShareLag;
use super::usage::calls::{DescribeUses, ForecastDisks, ReportClients};
use super::usage::lag::ReportLag;
use super::{AclOperation, BrokerService, RequestContext, Resource, Service};
use crate::broker::link::bridge_8::AtLevel8;
use crate::broker::link::inspect::InspectSource;
use crate::broker::link::sync::AwaitSync;
use crate::client::coordinators::ListCoordinators;
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::controller::formats::require_level;
use crate::link::source::ExportCredentials;
use crate::metadata::roles::ListRoles;
use crate::net::{BoxFuture, Reply};
use crate::protocol::envelope::{Message, Registry, Schema, Sealed};
use crate::protocol::native::Frame;

/// The dispatch table of the versioned native-protocol calls that clients send, with a handler for each version.
const CALLS: Registry<Handler> = Registry::new(&[
    call::<CountHiddenTopics>(),
    call::<CountHiddenOffsets>(),
    call::<ProbeBrokers>(),
    call::<ObserveCluster>(),
    call::<ListCoordinators>(),
    call::<CheckAccess>(),
    call::<CheckDeletion>(),
    call::<ReadFacts>(),
    call::<CompareKeys>(),
    call::<ReadPrefix>(),
    call::<CountHiddenPartitions>(),
    call::<ExplainStreamsGroup>(),
    call::<ReportTopics>(),
    call::<ReportGroups>(),
    call::<ReportDisks>(),
    call::<MeasureShareLag>(),
    call::<AtLevel8<AwaitSync>>(),
    call::<AwaitSync>(),
    call::<DescribeLinksV2>(),
    call::<AtLevel8<DescribeLinks>>(),
    call::<DescribeLinks>(),
    call::<ListMirrorTopics>(),
    call::<InspectSourceV1>(),
    call::<AtLevel8<InspectSource>>(),
    call::<InspectSource>(),
    call::<AskSourceV1>(),
    call::<AskSource>(),
    call::<ReadWriteRules>(),
    call::<CheckWriters>(),
    call::<CheckTruncation>(),
    call::<ReleaseGroup>(),
    call::<ExportCredentials>(),
    call::<ReportTiers>(),
    call::<CheckTier>(),
    call::<RepairTier>(),
    call::<FindRoot>(),
    call::<RestoreTier>(),
    call::<ListProtections>(),
    call::<ListHanging>(),
    call::<AbortHanging>(),
    call::<CallRegistry>(),
    call::<ListDeletedTopics>(),
    call::<MeasureDeletedTopics>(),
    call::<super::deleted_topics::ForeseePurges>(),
    call::<ReportClients>(),
    call::<DescribeUses>(),
    call::<ReportLag>(),
    call::<ForecastDisks>(),
    call::<ListRoles>(),
    call::<HasApplied>(),
    call::<ListLimits>(),
    #[cfg(test)]
    call::<testing::CountPartitions>(),
    #[cfg(test)]
    call::<crate::protocol::envelope::testing::Unfinalized>(),
]);

pub trait ClientCall: Message {
    /// The call's reply. Its encoding must never change for a given version of the call.
    type Reply: Serialize + DeserializeOwned;

    fn access(&self) -> Access;

    /// Handles the call. It is invoked only after the caller has been authorized for the permission that `access`
    /// returns.
    fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> impl Future<Output = Result<Self::Reply, Refusal>> + Send;
}

/// A [`ClientCall`] that any node answers from its metadata, also one that is no broker.
pub trait Query: Message {
    /// As [`ClientCall::Reply`].
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    fn access(&self) -> Access;

    /// As [`ClientCall::serve`].
    fn answer(self, service: &Service, context: &RequestContext) -> Result<Self::Reply, Refusal>;
}

impl<Q: Query> ClientCall for Q {
    type Reply = Q::Reply;

    fn access(&self) -> Access {
        Query::access(self)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Q::Reply, Refusal> {
        self.answer(service, context)
    }
}

type Served<'a> = BoxFuture<'a, Result<Reply, Refusal>>;
type Handler = for<'a> fn(&'a BrokerService, &'a RequestContext, Sealed) -> Served<'a>;

const fn call<C: ClientCall>() -> (Schema, Handler) {
    (C::SCHEMA, |service, context, sealed| {
        Box::pin(async move {
            let call: C = sealed.open()?;
            service.require_access(context, &call.access())?;
            require_level(&service.node.image(), C::SCHEMA.level)?;
            Ok(Reply::new(&call.serve(service, context).await))
        })
    })
}

impl Service {
    /// Authorizes and answers `query` inside this node.
    pub fn query<Q: Query>(&self, context: &RequestContext, query: Q) -> Result<Q::Reply, Refusal> {
        self.require_access(context, &Query::access(&query))?;
        query.answer(self, context)
    }

    pub(super) fn require_access(
        &self,
        context: &RequestContext,
        access: &Access,
    ) -> Result<(), Refusal> {
        match access {
            Access::NodesOnly => Err(for_nodes_only()),
            Access::AnyClient => Ok(()),
            Access::Cluster(operation) => self.authorize(context, *operation, Resource::Cluster),
            Access::Group(operation, name) => {
                self.authorize(context, *operation, Resource::Group(name))
            }
            Access::All { all, .. } => {
                all.iter().try_for_each(|it| self.require_access(context, it))
            }
            // As for CreateTopics and DeleteTopics, the permission on the cluster covers all topics.
            Access::Topic(operation @ (AclOperation::Create | AclOperation::Delete), _)
                if self.allows(context, *operation, Resource::Cluster) =>
            {
                Ok(())
            }
            Access::Topic(operation, name) => {
                self.authorize(context, *operation, Resource::Topic(name))
            }
        }
    }
}

impl BrokerService {
    pub(crate) async fn enveloped_call(&self, context: &RequestContext, frame: &Frame) -> Reply {
        let served = async {
            let sealed = Sealed::from_frame(frame)?;
            let (_, serve) = CALLS.handler_of(&sealed)?;
            serve(self, context, sealed).await
        };
        served.await.unwrap_or_else(|refusal| Reply::new(&Err::<(), _>(refusal)))
    }
}

#[cfg(test)]
pub(crate) mod testing {
    //! Calls that exist only in unit tests.

    use serde::Deserialize;

    use super::*;
    use crate::protocol::envelope::testing::{Unfinalized, schema};

    /// A test call that returns the partition count of the named topic.
    #[derive(Serialize, Deserialize)]
    pub(crate) struct CountPartitions(pub(crate) String);

    impl Message for CountPartitions {
        const SCHEMA: Schema = schema("CountPartitions", 60_000);
    }

    impl ClientCall for CountPartitions {
        type Reply = Option<usize>;

        fn access(&self) -> Access {
            Access::Topic(AclOperation::Describe, self.0.clone())
        }

        async fn serve(
            self,
            service: &BrokerService,
            _: &RequestContext,
        ) -> Result<Option<usize>, Refusal> {
            Ok(service.node.image().topic(&self.0).map(|topic| topic.partitions.len()))
        }
    }

    impl ClientCall for Unfinalized {
        type Reply = ();

        fn access(&self) -> Access {
            Access::AnyClient
        }

        async fn serve(self, _: &BrokerService, _: &RequestContext) -> Result<(), Refusal> {
            Ok(())
        }
    }
}
