//! Messages between brokers that are sent in envelopes, which tag a payload with its message type and version. New
//! calls and new replica stream messages are added here.

pub(super) mod calls;
#[cfg(test)]
mod envelope_test;
pub(super) mod stream;
