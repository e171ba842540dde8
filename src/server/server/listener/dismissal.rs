//! Ends the client connections of a broker that the cluster has left behind.
//!
//! A suspended broker may resume after another process has taken its host name and port. Its clients would keep their
//! connections, because the metadata names the same address, and be refused on them for ever. A new connection reaches
//! whichever process has the address now.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep_until;

use crate::service::BrokerService;
use crate::types::log::debug;
use crate::types::tasks::boxed;
use crate::types::time;

/// If the address still leads here, clients reconnect at most this often, and are served in between.
const AGE_MIN: Duration = Duration::from_secs(5);

/// For one connection: turns true with `shutdown`, or when the client should connect again.
pub(super) fn signal(
    service: Arc<BrokerService>,
    mut shutdown: watch::Receiver<bool>,
) -> watch::Receiver<bool> {
    let (sender, signal) = watch::channel(*shutdown.borrow());
    let earliest = time::now() + AGE_MIN;
    tokio::spawn(boxed(async move {
        let left_behind = async {
            service.left_behind().await;
            sleep_until(earliest.into()).await;
            service.left_behind().await;
        };
        tokio::select! {
            () = sender.closed() => return,
            _ = shutdown.wait_for(|stop| *stop) => {}
            () = left_behind => debug!("closing a client connection: this broker may have been replaced"),
        }
        sender.send_replace(true);
    }));
    signal
}
