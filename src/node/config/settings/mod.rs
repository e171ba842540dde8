//! The parts of a node's [`Config`](super::Config), with one struct per subject. The broker's is in `broker`.

mod access;
mod connections;
mod controller;
mod listeners;
mod logins;
mod requests;
pub(super) mod schemas;
#[cfg(test)]
mod settings_test;
pub(super) mod sizing;

pub(super) use self::access::AccessSettings;
pub(crate) use self::connections::ConnectionSettings;
pub(super) use self::controller::ControllerSettings;
pub(super) use self::listeners::ListenerSettings;
pub(super) use self::logins::LoginSettings;
pub(super) use self::requests::RequestSettings;
use super::Problems;

/// Combines two results into a pair. If either failed, the error has the problems of both.
pub(super) fn both<A, B>(
    a: Result<A, Problems>,
    b: Result<B, Problems>,
) -> Result<(A, B), Problems> {
    match (a, b) {
        (Ok(a), Ok(b)) => Ok((a, b)),
        (a, b) => Err(Problems(a.err().into_iter().chain(b.err()).flat_map(|it| it.0).collect())),
    }
}
