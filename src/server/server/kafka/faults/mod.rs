//! Injects faults into Kafka requests while `kontiki dev fault` has active rules.

mod probe;

use bytes::BytesMut;
use tokio::time::sleep;

pub use self::probe::{GROUP_APIS, OTHER_FAILING_APIS, TOPIC_APIS};
use self::probe::{Header, probe};
use super::connection::{Answer, Started};
use super::dispatch::{Call, start};
use crate::protocol::kafka::{
    Api, ConsumerGroupHeartbeatRequest, LeavingMember, Reader, RequestHeader,
    ShareGroupHeartbeatRequest, Text,
};
use crate::server::faults::{Effect, INJECTED, Sighting, effect_on};

/// Serves a request and applies the fault that the supervisor selects for it, if any. `frame` is a
/// copy of the request, which is parsed to match the fault rules.
pub(super) async fn serve(
    api: Api,
    call: Call,
    correlation_id: i32,
    body: Reader,
    frame: BytesMut,
) -> Answer {
    let (mut copy, header) =
        (Reader::new(frame), Header { api, version: call.version, correlation_id });
    let mut found = RequestHeader::read(&mut copy)
        .ok()
        .and_then(|_| probe(header, &mut copy))
        .unwrap_or_default();
    let sighting = Sighting {
        api: api.name().to_owned(),
        client_id: call.context.client_id().map(ToString::to_string).unwrap_or_default(),
        topics: found
            .topics
            .iter()
            .map(|(name, id)| {
                call.service().topic_name_for_faults(*id).unwrap_or_else(|| name.to_string())
            })
            .collect(),
        groups: found.groups.iter().map(ToString::to_string).collect(),
        is_partial: found.is_partial,
    };
    let (effect, close) = (effect_on(&sighting).await, || Answer::Close(INJECTED.to_owned()));
    match effect {
        Some(Effect::Disconnect) => return close(),
        // As in Kafka, a write with acks=0 learns of an error by the end of its connection.
        Some(Effect::Error(code)) => {
            return found
                .refuse
                .filter(|_| !found.is_unanswered)
                .map_or_else(close, |refuse| refuse(code));
        }
        Some(Effect::Evict) => {
            Box::pin(evict(api, &call, found.groups.pop().unwrap_or_default(), found.member)).await
        }
        _ => {}
    }
    let answer = match start(api, call, correlation_id, body).map(|it| it.0) {
        Ok(Started::Beside(work)) => Answer::Later(work),
        Ok(Started::Alone(work)) => work.await,
        Ok(Started::Parked(work)) => work(None).await,
        Ok(Started::Close(reason)) => Answer::Close(reason),
        Err(error) => Answer::Close(format!("a malformed {}: {error}", api.name())),
    };
    match effect {
        Some(Effect::LoseAck) => {
            settled(answer).await;
            close()
        }
        Some(Effect::Delay(delay)) => {
            // From now on, so that the delays of pipelined requests do not add up.
            let due = sleep(delay);
            Answer::Later(Box::pin(async move {
                let answer = settled(answer).await;
                due.await;
                answer
            }))
        }
        _ => answer,
    }
}

async fn settled(mut answer: Answer) -> Answer {
    while let Answer::Later(work) = answer {
        answer = work.await;
    }
    answer
}

/// Removes the member from its group, as if the member had asked to leave. Errors are ignored,
/// because the heartbeat that follows is then refused too.
async fn evict(api: Api, call: &Call, group_id: Text, member_id: Text) {
    let (service, context, member_epoch) = (call.service(), &call.context, -1);
    match api {
        Api::ConsumerGroupHeartbeat => {
            let leave = ConsumerGroupHeartbeatRequest {
                group_id,
                member_id,
                member_epoch,
                ..Default::default()
            };
            _ = service.consumer_group_heartbeat(context, call.version, leave).await;
        }
        Api::ShareGroupHeartbeat => {
            let leave = ShareGroupHeartbeatRequest {
                group_id,
                member_id,
                member_epoch,
                ..Default::default()
            };
            _ = service.share_group_heartbeat(context, leave).await;
        }
        _ => {
            let member =
                LeavingMember { member_id, reason: Some(INJECTED.into()), ..Default::default() };
            _ = service.leave_group(context, group_id, vec![member]).await;
        }
    }
}
