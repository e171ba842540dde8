//! Closes a broker's client connections once the broker learns that the cluster is running without it, and that another
//! process may have replaced it.
//!
//! A suspended broker may resume after another process has taken its host name and port. Its clients would keep their
//! connections, because the metadata names the same address, and their requests would be refused for ever. A new
//! connection reaches whichever process currently has the address.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep_until;

use crate::service::BrokerService;
use crate::types::log::debug;
use crate::types::tasks::boxed;
use crate::types::time;

/// The minimum age at which a broker that may have been replaced closes a client connection. If its address still leads
/// to this broker, clients reconnect at most this often, and are served in between.
const AGE_MIN: Duration = Duration::from_secs(5);

/// Returns the close signal for one client connection. It turns true on `shutdown`, or when this broker may have been
/// replaced and the client should reconnect.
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
