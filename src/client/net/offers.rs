//! Connections that a broker opens for a dedicated controller's calls.
//!
//! The metadata log is pushed, but Kafka's controllers have no stores or credentials for the brokers' listener. So a
//! broker connects to the controller listener, as in Kafka, and offers that connection. From then on the controller calls
//! and the broker answers.
//!
//! Invariant: an offer passes the same gate and hello as any other connection of a node, and takes no address from a live process.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::peers::Connection;
use super::{FrameReader, FrameWriter, Limits};
use crate::protocol::envelope::{FRAME_KIND, Message, Schema, Sealed};
use crate::protocol::native::{Frame, Kind, WireError};
use crate::types::{HostPort, IncarnationId};

/// A process that answers within this keeps its address. Otherwise its host may be gone, without a notice.
const HOLDER_TIMEOUT: Duration = Duration::from_secs(1);

/// The first frame after the hello. It precedes all metadata, so the level is not checked: an older node refuses it.
#[derive(Debug, Serialize, Deserialize)]
struct Offer {
    /// The peer address that the connection stands for.
    address: HostPort,
}

impl Message for Offer {
    const SCHEMA: Schema = Schema { name: "Offer", number: 1, version: 1, level: 6 };
}

/// The connections that this node has accepted, oldest first. A broker that knows it by two names offers two.
#[derive(Debug, Default)]
pub(crate) struct Offers(Mutex<HashMap<HostPort, Vec<Arc<Connection>>>>);

/// Takes its connection off the list when the server's task ends.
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
    /// An older connection may have been cut without a notice.
    pub(super) fn newest(&self, address: &HostPort) -> Option<Arc<Connection>> {
        self.0.lock().get(address)?.iter().rfind(|it| it.is_open()).cloned()
    }

    /// Reads an offer, and returns when its connection has ended.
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
        writer.write_frame(&Frame::new(FRAME_KIND, frame.request_id, &())).await?;
        let connection = Connection::start(reader, writer, limits.calls_max, None);
        self.0.lock().entry(address.clone()).or_default().push(connection.clone());
        let listed = Listed(self, address, connection);
        listed.2.closed().await;
        Ok(())
    }
}

/// Offers a connection on which hellos were exchanged. False if the other node declines it.
pub(super) async fn make(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    address: HostPort,
) -> io::Result<bool> {
    writer.write_frame(&Frame::new(FRAME_KIND, 1, &Sealed::new(&Offer { address }))).await?;
    Ok(reader.read_frame().await?.ok_or(io::ErrorKind::UnexpectedEof)?.kind == FRAME_KIND)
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
