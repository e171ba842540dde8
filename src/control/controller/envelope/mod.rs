//! Enveloped controller requests: versioned requests that are serialised inside an existing request type, the carrier.
//! New kinds of request belong here.
//!
//! The carrier is a `ReportOffline` without a node id, which no Kafka API or HTTP route can produce.
//! The reply is carried by an `Operation` reply, which has a metadata index. Enveloped requests are
//! therefore handled like all others: they are forwarded to the controller, deduplicated by idempotency key, checked
//! against the format level, and can wait until all brokers have applied the result.
//!
//! Invariant: no other file knows which types are the carriers.

#[cfg(test)]
mod envelope_test;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::deleted::{PurgeTopic, PurgeTopics, UndeleteTopic};
use super::judge::Ruling;
use super::link::{
    ChangeLink, ChangeLinkV2, ChangeLinkV3, KeepLink, SyncAcls, SyncRole, SyncSettings, SyncTopics,
    UpdateMirrors,
};
use super::logins::{ChangeLogin, EndLogins};
use super::operations::CheckRemoval;
use super::protection::ChangeProtection;
use super::request::refuse;
use super::roles::ChangeRole;
use super::sync_quorum::ChangeSyncQuorums;
use super::tier::{ChangeTiers, NoteBackup, ReportDamage};
use super::topic_limits::ChangeLimits;
use super::topic_use::ReportUses;
use super::{
    ControllerReply, ControllerRequest, Decision, DecisionContext, OperationReply, RECORDS_MAX,
    Refusal, ReportOfflineRequest, StopCheck,
};
use crate::metadata::security::AclOperation;
use crate::metadata::{MetadataImage, MetadataRecord, OfflineImage};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Error, Message, Registry, Schema, Sealed, malformed};
use crate::types::{BrokerEpoch, NodeId};

/// The decoders of all enveloped controller requests, one for each version of each request.
const REQUESTS: Registry<Handler> = Registry::new(&[
    request::<UndeleteTopic>(),
    request::<PurgeTopic>(),
    request::<PurgeTopics>(),
    request::<ChangeLink>(),
    request::<UpdateMirrors>(),
    request::<SyncTopics>(),
    request::<SyncAcls>(),
    request::<ChangeTiers>(),
    request::<Ruling>(),
    request::<CheckRemoval>(),
    request::<ReportDamage>(),
    request::<NoteBackup>(),
    request::<ChangeLinkV2>(),
    request::<ChangeProtection>(),
    request::<KeepLink>(),
    request::<SyncSettings>(),
    request::<ReportUses>(),
    request::<ChangeLogin>(),
    request::<EndLogins>(),
    request::<ChangeRole>(),
    request::<ChangeLinkV3>(),
    request::<SyncRole>(),
    request::<ChangeLimits>(),
    request::<ChangeSyncQuorums>(),
    #[cfg(any(test, feature = "testing"))]
    request::<testing::PutNote>(),
    #[cfg(any(test, feature = "testing"))]
    request::<crate::protocol::envelope::testing::Unfinalized>(),
]);

const KEY: &str = "/envelope";

/// The permission that a client needs to send a controller request through a client listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// Only nodes may send the request. Clients are refused, whatever their permissions.
    NodesOnly,
    /// Any client may send the request. Its handler checks the permissions that it needs.
    AnyClient,
    Cluster(AclOperation),
    Topic(AclOperation, String),
    Group(AclOperation, String),
    /// Every one of these permissions. The audit event names `topic`.
    All {
        topic: String,
        all: Vec<Self>,
    },
}

impl Access {
    /// Whether the request deletes a topic, which `delete.topic.enable` can forbid.
    pub fn deletes_topic(&self) -> bool {
        match self {
            Self::All { all, .. } => all.iter().any(Self::deletes_topic),
            _ => matches!(self, Self::Topic(AclOperation::Delete, _)),
        }
    }
}

pub trait Request: Message {
    /// The reply type. Its serialised form must not change within a version of the request.
    type Reply: Serialize + DeserializeOwned;
    /// True for a request that cannot be split, and may therefore exceed the limit on records. It must only remove rows.
    const IS_UNBOUNDED: bool = false;

    fn access(&self) -> Access;

    /// Whether the request changes the metadata. `false` for a query or a dry run: such a request is not audited, and
    /// any metadata records that it produces are discarded.
    fn is_change(&self) -> bool;

    /// A short description of the request for the metadata log and the audit event. It must not contain secrets.
    fn summary(&self) -> String;

    /// Returns the request's metadata records and its reply. The records are committed together or not at all.
    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        principal: &str,
    ) -> Result<(Vec<MetadataRecord>, Self::Reply), Refusal>;

    /// Wraps this request in the `ControllerRequest` that `Service::submit` and `ControlPlane::submit` take.
    fn to_request(&self) -> ControllerRequest {
        carrier_of(&Sealed::new(self))
    }

    fn read_reply(reply: &ControllerReply) -> Result<Self::Reply, Refusal> {
        Ok(sealed_reply(reply)?.open_under(Self::SCHEMA)?)
    }
}

type Handler = fn(&Sealed) -> Result<Opened, Error>;
type Decided = Result<(Vec<MetadataRecord>, Sealed), Refusal>;
type Decide = dyn FnOnce(&MetadataImage, &DecisionContext<'_>, &str) -> Decided + Send;

/// An enveloped controller request of any kind, after decoding.
pub struct Opened {
    pub schema: Schema,
    pub access: Access,
    pub is_change: bool,
    pub summary: String,
    decide: Box<Decide>,
}

const fn request<R: Request>() -> (Schema, Handler) {
    (R::SCHEMA, |sealed| {
        let request: R = sealed.open()?;
        Ok(Opened {
            schema: R::SCHEMA,
            access: request.access(),
            is_change: request.is_change(),
            summary: request.summary(),
            decide: Box::new(move |image, context, principal| {
                let (records, reply) = request.decide(image, context, principal)?;
                if records.len() > RECORDS_MAX && !R::IS_UNBOUNDED {
                    let message = format!(
                        "the request would create more than {RECORDS_MAX} metadata records; split it"
                    );
                    return refuse(ErrorCode::PolicyViolation, message);
                }
                Ok((records, Sealed::under(R::SCHEMA, &reply)))
            }),
        })
    })
}

impl Opened {
    pub(super) fn decide(
        self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        principal: &str,
    ) -> Result<Decision, Refusal> {
        let (records, reply) = (self.decide)(image, context, principal)?;
        let carrier =
            StopCheck { safe: false, reasons: vec![reply.to_text()], warnings: Vec::new() };
        let reply = OperationReply::Stop(carrier);
        Ok(Decision {
            records: if self.is_change { records } else { Vec::new() },
            reply: Ok(ControllerReply::Operation { reply, index: image.index }),
        })
    }
}

impl ControllerRequest {
    /// Decodes the request that is serialised inside this one. `None` if this request carries no envelope.
    pub fn enveloped(&self) -> Option<Result<Opened, Refusal>> {
        let Self::ReportOffline(ReportOfflineRequest { node_id: NodeId::NONE, offline, .. }) = self
        else {
            return None;
        };
        let sealed = Sealed::from_text(offline.directories.get(KEY)?);
        let opened = sealed.and_then(|sealed| (REQUESTS.handler_of(&sealed)?.1)(&sealed));
        Some(opened.map_err(Refusal::from))
    }
}

pub fn carrier_of(sealed: &Sealed) -> ControllerRequest {
    let directories = BTreeMap::from([(KEY.to_owned(), sealed.to_text())]);
    ControllerRequest::ReportOffline(ReportOfflineRequest {
        node_id: NodeId::NONE,
        broker_epoch: BrokerEpoch::NONE,
        offline: Arc::new(OfflineImage { directories, replicas: BTreeSet::new() }),
        lossy: BTreeSet::new(),
    })
}

fn sealed_reply(reply: &ControllerReply) -> Result<Sealed, Error> {
    match reply {
        ControllerReply::Operation { reply: OperationReply::Stop(carrier), .. }
            if let [text] = &carrier.reasons[..] =>
        {
            Sealed::from_text(text)
        }
        _ => Err(malformed("the controller answered another request")),
    }
}
