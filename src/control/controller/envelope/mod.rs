//! Numbered controller requests: each kind is a type that implements [`Request`]. New kinds of request belong here.
//!
//! They are handled like all others: forwarded to the controller, deduplicated by idempotency key, and checked against
//! the format level. They can wait until all brokers have applied the result.

#[cfg(test)]
mod envelope_test;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::barrier::ReadBarrier;
use super::deleted::{PurgeTopic, PurgeTopics, UndeleteTopic};
use super::dry_run::DryRun;
use super::judge::Ruling;
use super::link::{
    self, ChangeLink, KeepLink, SyncAcls, SyncRole, SyncSettings, SyncTopics, UpdateMirrors,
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
use super::{ControllerReply, ControllerRequest, Decision, DecisionContext, RECORDS_MAX, Refusal};
use crate::metadata::security::AclOperation;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Error, Message, Registry, Schema, Sealed, malformed};

/// The decoders of all enveloped controller requests, one for each version of each request.
const REQUESTS: Registry<Handler> = Registry::new(&[
    request::<UndeleteTopic>(),
    request::<PurgeTopic>(),
    request::<PurgeTopics>(),
    (link::bridge_8::V1, request::<ChangeLink>().1),
    (link::bridge_8::V2, request::<ChangeLink>().1),
    request::<ChangeLink>(),
    request::<UpdateMirrors>(),
    request::<SyncTopics>(),
    request::<SyncAcls>(),
    request::<ChangeTiers>(),
    request::<Ruling>(),
    request::<CheckRemoval>(),
    request::<ReportDamage>(),
    request::<NoteBackup>(),
    request::<ChangeProtection>(),
    request::<KeepLink>(),
    request::<SyncSettings>(),
    request::<ReportUses>(),
    request::<ChangeLogin>(),
    request::<EndLogins>(),
    request::<ChangeRole>(),
    request::<SyncRole>(),
    request::<ChangeLimits>(),
    request::<DryRun>(),
    request::<ChangeSyncQuorums>(),
    request::<ReadBarrier>(),
    request::<super::losses::ReportLosses>(),
    request::<super::losses::ConfirmLosses>(),
    request::<super::former_offsets::NoteFormerOffsets>(),
    request::<super::retention_wait::EndWaits>(),
    request::<super::deleted::KeepOutcomes>(),
    request::<super::deleted::ForgetOutcomes>(),
    #[cfg(any(test, feature = "testing"))]
    request::<testing::PutNote>(),
    #[cfg(any(test, feature = "testing"))]
    request::<crate::protocol::envelope::testing::Unfinalized>(),
]);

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

pub trait Request: Message + Sync {
    /// The reply type. Its serialised form must not change within a version of the request.
    type Reply: Serialize + DeserializeOwned;

    /// True for a request that cannot be split, and may therefore exceed the limit on records. It must only remove rows.
    fn is_unbounded(&self) -> bool {
        false
    }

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
        ControllerRequest::Numbered(Sealed::new(self).into())
    }

    fn read_reply(reply: &ControllerReply) -> Result<Self::Reply, Refusal> {
        match reply {
            ControllerReply::Numbered { reply, .. } => Ok(reply.open_under(Self::SCHEMA)?),
            _ => Err(malformed("the controller answered another request").into()),
        }
    }
}

type Handler = fn(&Sealed) -> Result<Opened, Error>;
type Decided = Result<(Vec<MetadataRecord>, Sealed), Refusal>;
type Decide = dyn Fn(&MetadataImage, &DecisionContext<'_>, &str) -> Decided + Send + Sync;

/// A numbered request of any kind. It is decoded once, when it is made or received. One that cannot be decoded is still
/// a request, so that its sender gets a refusal that says why.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "Sealed", into = "Sealed")]
pub struct Numbered(Arc<(Sealed, Result<Opened, Refusal>)>);

impl Numbered {
    pub fn sealed(&self) -> &Sealed {
        &self.0.0
    }

    pub fn opened(&self) -> Result<&Opened, Refusal> {
        self.0.1.as_ref().map_err(Refusal::clone)
    }

    pub fn is<R: Request>(&self) -> bool {
        self.sealed().number() == R::SCHEMA.number
    }
}

impl From<Sealed> for Numbered {
    fn from(sealed: Sealed) -> Self {
        let opened = REQUESTS.handler_of(&sealed).and_then(|(_, open)| open(&sealed));
        Self(Arc::new((sealed, opened.map_err(Refusal::from))))
    }
}

impl From<Numbered> for Sealed {
    fn from(request: Numbered) -> Self {
        request.sealed().clone()
    }
}

impl PartialEq for Numbered {
    fn eq(&self, other: &Self) -> bool {
        self.sealed() == other.sealed()
    }
}

impl Eq for Numbered {}

impl fmt::Debug for Numbered {
    /// Shows only the summary, because the request may hold secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.opened().map(|it| &it.summary).fmt(f)
    }
}

/// What is known of a numbered request without its type; see [`Request`].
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
        let asked = Schema { version: sealed.version(), ..R::SCHEMA };
        Ok(Opened {
            schema: R::SCHEMA,
            access: request.access(),
            is_change: request.is_change(),
            summary: request.summary(),
            decide: Box::new(move |image, context, principal| {
                let (records, reply) = request.decide(image, context, principal)?;
                if records.len() > RECORDS_MAX && !request.is_unbounded() {
                    let message = format!(
                        "the request would create more than {RECORDS_MAX} metadata records; split it"
                    );
                    return refuse(ErrorCode::PolicyViolation, message);
                }
                Ok((records, Sealed::under(asked, &reply)))
            }),
        })
    })
}

impl Opened {
    pub(super) fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        principal: &str,
    ) -> Result<Decision, Refusal> {
        let (records, reply) = (self.decide)(image, context, principal)?;
        Ok(Decision {
            records: if self.is_change { records } else { Vec::new() },
            reply: Ok(ControllerReply::Numbered { reply, index: image.index }),
        })
    }
}
