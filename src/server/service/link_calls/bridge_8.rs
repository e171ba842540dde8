//! Serves the older versions of link calls that release 0.4.0 sends.

use serde::{Deserialize, Serialize};

use super::source::access_for;
use super::{AskSource, DescribeLinks};
use crate::broker::link::bridge_8::layouts::{self, Layout};
use crate::broker::link::bridge_8::{AtLevel8, Bridged, LiveReply};
use crate::broker::link::inspect::InspectSource;
use crate::broker::link::questions::{Answer, Question};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::link::{LinkOptions, SourceAccess};
use crate::protocol::envelope::{Message, Schema};
use crate::service::AclOperation::Alter;
use crate::service::envelope::ClientCall;
use crate::service::{BrokerService, RequestContext};

impl Bridged for DescribeLinks {
    const AT_LEVEL_8: Schema = Schema { version: 3, level: 8, ..Self::SCHEMA };
    type OldReply = Vec<layouts::LinkV3>;
}

impl<C: Bridged + ClientCall<Reply = LiveReply<C>>> ClientCall for AtLevel8<C> {
    type Reply = C::OldReply;

    fn access(&self) -> Access {
        self.0.access()
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        self.0.serve(service, context).await.map(Layout::write)
    }
}

#[derive(Serialize, Deserialize)]
pub(in crate::service) struct DescribeLinksV2(DescribeLinks);

impl Message for DescribeLinksV2 {
    const SCHEMA: Schema = Schema { version: 2, level: 7, ..DescribeLinks::SCHEMA };
}

impl ClientCall for DescribeLinksV2 {
    type Reply = Vec<layouts::LinkV2>;

    fn access(&self) -> Access {
        self.0.access()
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let links = AtLevel8(self.0).serve(service, context).await?;
        Ok(links.into_iter().map(|(_, _, link)| link).collect())
    }
}

#[derive(Serialize, Deserialize)]
pub(in crate::service) struct InspectSourceV1 {
    access: SourceAccess,
    options: Option<LinkOptions>,
    taken_over: Vec<String>,
}

impl Message for InspectSourceV1 {
    const SCHEMA: Schema = Schema { version: 1, level: 6, ..InspectSource::SCHEMA };
}

impl ClientCall for InspectSourceV1 {
    type Reply = layouts::Inspection;

    fn access(&self) -> Access {
        Access::Cluster(Alter)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let Self { access, options, taken_over } = self;
        let call = InspectSource { taken_over, ..InspectSource::new(access, options) };
        Ok(AtLevel8(call).serve(service, context).await?.0)
    }
}

#[derive(Serialize, Deserialize)]
pub(in crate::service) struct AskSourceV1 {
    link: String,
    question: Question,
}

impl Message for AskSourceV1 {
    const SCHEMA: Schema = Schema { version: 1, level: 6, ..AskSource::SCHEMA };
}

impl ClientCall for AskSourceV1 {
    type Reply = Answer;

    fn access(&self) -> Access {
        access_for(&self.question)
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let Self { link, question } = self;
        AskSource { link, question, metadata: Vec::new() }.serve(service, context).await
    }
}
