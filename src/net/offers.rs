//! Reverse connections, which a broker opens so that a dedicated controller can call the broker.
//!
//! Controllers push the metadata log, but a Kafka controller's configuration has no TLS stores or credentials for the
//! brokers' listener. So the broker connects to the controller listener, as in Kafka, and offers that connection. From
//! then on the controller sends the calls on it and the broker answers.
//!
//! Invariant: an offered connection passes the same authentication and hello as any other connection between nodes, and
//! cannot take over the address of a live process.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::peers::Connection;
use super::{FrameReader, FrameWriter, Limits};
use crate::protocol::envelope::{Form, Message, Schema, Sealed};
use crate::protocol::native::{Frame, Kind, WireError};
use crate::types::{HostPort, IncarnationId};

/// When a broker offers a connection for an address that another process has already offered, how long that process has
/// to answer in order to keep the address. A silent process may have lost its host without closing the connection.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(1);

/// The message with which a broker lets a controller send calls over this connection. It is the first frame after the
/// hello (the native protocol's handshake), and is sent before any metadata is known.
#[derive(Debug, Serialize, Deserialize)]
struct Offer {
    /// The broker's peer address. Calls to this address are sent over the offered connection.
    address: HostPort,
}

impl Message for Offer {
    const SCHEMA: Schema = Schema { name: "Offer", number: 1, version: 1, level: 6 };
}

/// The offered connections that this node has accepted, by broker address and oldest first. A broker that knows this
/// node under two names offers two connections.
#[derive(Debug, Default)]
pub(crate) struct Offers(Mutex<HashMap<HostPort, Vec<Arc<Connection>>>>);

/// A guard that removes an offered connection from `Offers` when the task that serves it ends.
struct Listed<'a>(&'a Offers, HostPort, Arc<Connection>);

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        let Self(offers, address, connection) = self;
        let mut offers = offers.0.lock();
        let listed = offers.entry(address.clone()).or_default();
        listed.retain(|it| !Arc::ptr_eq(it, connection));
        if listed.is_empty() {
            offers.remove(address);
        }
    }
}

impl Offers {
    /// Returns the newest open connection offered for `address`. Older connections may have been
    /// cut without being closed.
    pub(super) fn newest(&self, address: &HostPort) -> Option<Arc<Connection>> {
        self.0.lock().get(address)?.iter().rfind(|it| it.is_open()).cloned()
    }

    /// Reads an offer and registers its connection, unless a live process holds the address. Returns when the
    /// connection has ended.
    pub(super) async fn accept(
        &self,
        mut reader: FrameReader,
        mut writer: FrameWriter,
        incarnation: IncarnationId,
        limits: Limits,
    ) -> io::Result<()> {
        let frame = reader.read_frame().await?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let offer = Sealed::from_frame(&frame).and_then(|sealed| sealed.open::<Offer>());
        let Offer { address } =
            offer.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        if let Some(earlier) = self.newest(&address)
            && let Ok(Some(holder)) = timeout(HOLDER_TIMEOUT, earlier.who_am_i()).await
            && holder.incarnation != incarnation
        {
            let reason = format!("node {} is running at {address}", holder.node_id);
            let refusal = Frame::new(Kind::Error, frame.request_id, &WireError::Failed(reason));
            return writer.write_frame(&refusal).await;
        }
        writer.write_frame(&Frame::new(frame.kind, frame.request_id, &())).await?;
        let connection = Connection::start(reader, writer, limits.calls_max, None);
        self.0.lock().entry(address.clone()).or_default().push(connection.clone());
        let listed = Listed(self, address, connection);
        listed.2.closed().await;
        Ok(())
    }
}

/// Offers a connection to the other node after the hello exchange. Returns false if that node declines the offer.
pub(super) async fn make(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    address: HostPort,
    form: Form,
) -> io::Result<bool> {
    let kind = form.kind(Kind::Message);
    writer.write_frame(&Frame::new(kind, 1, &Sealed::new(&Offer { address }))).await?;
    Ok(reader.read_frame().await?.ok_or(io::ErrorKind::UnexpectedEof)?.kind == kind)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn an_offer_matches_its_golden_bytes() {
        Golden::new("offers").with::<Offer>("Offer").check();
    }
}
