//! Controller requests and replies in the form of format level 8, which has no variant for numbered ones.
//!
//! | Message | Carrier |
//! |---|---|
//! | a numbered request | a `ReportOffline` without a node id, which no Kafka API or HTTP route can produce |
//! | its reply | an `OperationReply::Stop` |
//! | the read barrier | an empty `AlterConfigs` that is only validated |
//! | the reason of a refusal | its sentence |
//! | a client metrics subscription | a topic; see [`level_8`] |
//!
//! Invariant: no other file knows the carriers. Every call and reply passes through here when it is sent, received or
//! stored.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;

use super::barrier::ReadBarrier;
use super::reasons::refusals;
use super::{
    ControllerCall, ControllerReply, ControllerRequest, OperationReply, Refusal,
    ReportOfflineRequest, StopCheck, link,
};
use crate::codec;
use crate::metadata::format::level_8;
use crate::metadata::{MetadataImage, OfflineImage};
use crate::protocol::envelope::{Form, Message, Sealed};
use crate::types::{BrokerEpoch, ConfigResource, NodeId};

const KEY: &str = "/envelope";

type Reply = Result<ControllerReply, Refusal>;

fn to_text(sealed: &Sealed) -> String {
    BASE64.encode(codec::encode(sealed))
}

fn from_text(text: &str) -> Option<Sealed> {
    Sealed::from_bytes(&BASE64.decode(text).ok()?).ok()
}

fn convert_resources(
    request: &mut ControllerRequest,
    convert: fn(&ConfigResource) -> Option<ConfigResource>,
) {
    let ControllerRequest::AlterConfigs { changes, .. } = request else { return };
    for change in changes {
        if let Some(converted) = convert(&change.resource) {
            change.resource = converted;
        }
    }
}

/// The `images` as each broker of release 0.4.0 reads them, which applies its own dynamic defaults whatever the others
/// have. Empty from level 9 on, and if no broker has such defaults.
pub(super) fn unfolded(images: [&MetadataImage; 2]) -> Vec<[MetadataImage; 2]> {
    let brokers = Vec::from_iter(images[0].brokers.keys().map(|it| ConfigResource::Broker(*it)));
    let has_own = |broker| images.iter().any(|it| it.configs.contains_key(broker));
    if images[0].form() == Form::Current || !brokers.iter().any(has_own) {
        return Vec::new();
    }
    let as_read_by = |broker: &ConfigResource, image: &MetadataImage| {
        let mut view = image.clone();
        brokers.iter().for_each(|it| _ = view.configs.remove(it));
        let own = image.configs.get(broker).cloned().unwrap_or_default();
        view.configs.entry(ConfigResource::Cluster).or_default().extend(own);
        view
    };
    brokers.iter().map(|broker| images.map(|image| as_read_by(broker, image))).collect()
}

pub fn write_call(call: &ControllerCall, form: Form) -> Cow<'_, ControllerCall> {
    let request = match &call.request {
        _ if form == Form::Current => return Cow::Borrowed(call),
        ControllerRequest::Numbered(request) if request.is::<ReadBarrier>() => {
            ControllerRequest::AlterConfigs { changes: Vec::new(), validate_only: true }
        }
        ControllerRequest::Numbered(request) => {
            let older = link::bridge_8::write(request.sealed());
            let text = to_text(older.as_ref().unwrap_or(request.sealed()));
            let directories = BTreeMap::from([(KEY.to_owned(), text)]);
            ControllerRequest::ReportOffline(ReportOfflineRequest {
                node_id: NodeId::NONE,
                broker_epoch: BrokerEpoch::NONE,
                offline: Arc::new(OfflineImage { directories, replicas: BTreeSet::new() }),
                lossy: BTreeSet::new(),
            })
        }
        ControllerRequest::AlterConfigs { .. } => {
            let mut request = call.request.clone();
            convert_resources(&mut request, level_8::write::resource);
            request
        }
        _ => return Cow::Borrowed(call),
    };
    Cow::Owned(ControllerCall { once: call.once, ..ControllerCall::new(&call.principal, request) })
}

/// Returns the call that was received, and the form in which its sender expects the reply.
pub fn read_call(mut call: ControllerCall) -> (ControllerCall, Form) {
    if let ControllerRequest::ReportOffline(report) = &call.request
        && report.node_id == NodeId::NONE
        && let Some(sealed) = report.offline.directories.get(KEY).and_then(|it| from_text(it))
    {
        let request = ControllerRequest::Numbered(sealed.into());
        return (ControllerCall { request, ..call }, Form::Level8);
    }
    convert_resources(&mut call.request, level_8::read::resource);
    (call, Form::Current)
}

pub fn write_reply(reply: Reply, form: Form) -> Reply {
    match reply? {
        ControllerReply::Numbered { reply, index } if form == Form::Level8 => {
            let reasons = vec![to_text(&reply)];
            let carrier = StopCheck { safe: false, reasons, warnings: Vec::new() };
            Ok(ControllerReply::Operation { reply: OperationReply::Stop(carrier), index })
        }
        reply => Ok(reply),
    }
}

/// Returns the reply to `request` that was received or stored in either form.
pub fn read_reply(request: &ControllerRequest, reply: Reply) -> Reply {
    let ControllerRequest::Numbered(request) = request else { return reply };
    let in_asked_version = |reply| link::bridge_8::read_reply(request.sealed(), reply);
    match reply? {
        ControllerReply::Operation { reply: OperationReply::Stop(carrier), index }
            if let [text] = &carrier.reasons[..]
                && let Some(reply) = from_text(text) =>
        {
            Ok(ControllerReply::Numbered { reply: in_asked_version(reply), index })
        }
        ControllerReply::Numbered { reply, index } => {
            Ok(ControllerReply::Numbered { reply: in_asked_version(reply), index })
        }
        ControllerReply::AlterConfigs { index, .. } if request.is::<ReadBarrier>() => {
            Ok(ControllerReply::Numbered { reply: Sealed::under(ReadBarrier::SCHEMA, &()), index })
        }
        reply => Ok(reply),
    }
}

/// Gives each refusal of `reply` the reason that its sentence states.
pub fn read_reasons(mut reply: Reply) -> Reply {
    for refusal in refusals(&mut reply) {
        refusal.reason = level_8::reasons::refusal_reason(refusal).map(Box::new);
    }
    reply
}

#[cfg(test)]
#[path = "bridge_8_test.rs"]
mod tests;
