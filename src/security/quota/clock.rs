//! The clock used by quota enforcement, which tests can replace.

use std::fmt::Debug;
use std::time::Instant;

use crate::net::BoxFuture;
use crate::types::time;

pub(super) trait Clock: Debug + Send + Sync {
    fn now(&self) -> Instant;
    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()>;
}

#[derive(Debug)]
pub(super) struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> Instant {
        time::now()
    }

    fn sleep_until(&self, deadline: Instant) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep_until(deadline.into()))
    }
}
