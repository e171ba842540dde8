//! How the typed reasons of a reply's refusals reach another node, and a retry.
//!
//! A refusal's own bytes have no place for its reason. So a list with one entry for each refusal follows the reply: as
//! the payload of its frame, and at the end of a stored answer. Format level 8 and client ports have no such list, and
//! there [`bridge_8`] reads the sentences.

use super::{ANSWER_SIZE_MAX, ControllerReply, Refusal, bridge_8, stored_reply};
use crate::codec;
use crate::protocol::RefusalReason;
use crate::protocol::envelope::Form;

type Reply = Result<ControllerReply, Refusal>;
pub(super) type Reasons = Vec<Option<Box<RefusalReason>>>;

/// The refusals of `reply` that can have a reason. Their order is part of the format. Those inside a numbered
/// reply lose theirs, so a numbered reply that code acts on needs a field for it.
pub(super) fn refusals(reply: &mut Reply) -> Vec<&mut Refusal> {
    fn among<T>(results: &mut [Result<T, Refusal>]) -> Vec<&mut Refusal> {
        results.iter_mut().filter_map(|it| it.as_mut().err()).collect()
    }
    match reply {
        Err(refusal) => vec![refusal],
        Ok(ControllerReply::CreateTopics { results, .. }) => among(results),
        Ok(
            ControllerReply::AlterConfigs { results, .. }
            | ControllerReply::CreatePartitions { results, .. }
            | ControllerReply::Reassign { results, .. },
        ) => among(results),
        Ok(_) => Vec::new(),
    }
}

/// Takes the reasons out of `reply`, and returns the bytes that follow it.
pub fn detach(reply: &mut Reply, form: Form) -> Vec<u8> {
    let reasons = Reasons::from_iter(refusals(reply).into_iter().map(|it| it.reason.take()));
    if form == Form::Level8 { Vec::new() } else { codec::encode(&reasons) }
}

/// The reverse of [`detach`], for either form.
pub fn attach(reply: Reply, reasons: &[u8]) -> Result<Reply, codec::Error> {
    if reasons.is_empty() {
        return Ok(bridge_8::read_reasons(reply));
    }
    Ok(with(reply, codec::decode("refusal reasons", reasons, reasons.len() as u64)?))
}

fn with(mut reply: Reply, reasons: Reasons) -> Reply {
    for (refusal, reason) in refusals(&mut reply).into_iter().zip(reasons) {
        refusal.reason = reason;
    }
    reply
}

pub(super) fn write_answer(reply: Reply, form: Form) -> Vec<u8> {
    let mut reply = bridge_8::write_reply(reply, form);
    [codec::encode(&reply), detach(&mut reply, form)].concat()
}

/// Reads a stored answer of either form, because answers outlast a finalisation.
pub(super) fn read_answer(stored: &[u8]) -> Result<Reply, Refusal> {
    let size_max = ANSWER_SIZE_MAX as u64;
    let current = stored_reply(stored, size_max).map(|(reply, reasons)| with(reply, reasons));
    current.or_else(|_| stored_reply(stored, size_max).map(bridge_8::read_reasons))
}

#[cfg(test)]
#[path = "reasons_test.rs"]
mod tests;
