//! Connects cluster links to the simulator's scripted source cluster instead of real sockets.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use bytes::BytesMut;

use super::source::{Connector, Transport};
use crate::metadata::link::SourceAccess;
use crate::net::BoxFuture;
use crate::protocol::kafka::{Api, Encoded};
use crate::types::HostPort;

/// A simulated source cluster that answers Kafka requests.
pub trait ScriptedSource: Send + Sync {
    /// Opens a simulated connection and returns its id. The future may never complete.
    fn connect(&self, address: HostPort) -> BoxFuture<'static, io::Result<u64>>;

    /// Returns the highest version of `api` that the simulated source supports.
    fn highest(&self, api: Api) -> Option<i16>;

    /// Sends a request frame and returns the response frame, both without the length prefix. The
    /// future may never complete.
    fn exchange(
        &self,
        address: HostPort,
        connection: u64,
        request: BytesMut,
    ) -> BoxFuture<'static, io::Result<BytesMut>>;
}

thread_local! {
    static SOURCE: RefCell<Option<Arc<dyn ScriptedSource>>> = const { RefCell::new(None) };
}

/// Sets the simulated source cluster of all links on this thread.
pub fn install(source: Option<Arc<dyn ScriptedSource>>) {
    SOURCE.set(source);
}

pub fn connector(_: &SourceAccess) -> Result<Arc<dyn Connector>, String> {
    let source = SOURCE.with_borrow(Clone::clone).ok_or("the simulator has no source")?;
    Ok(Arc::new(Installed(source)))
}

struct Installed(Arc<dyn ScriptedSource>);

struct Connection {
    source: Arc<dyn ScriptedSource>,
    address: HostPort,
    number: u64,
}

impl Connector for Installed {
    fn connect<'a>(
        &'a self,
        address: &'a HostPort,
    ) -> BoxFuture<'a, io::Result<Box<dyn Transport>>> {
        Box::pin(async move {
            let (source, address) = (self.0.clone(), address.clone());
            let number = source.connect(address.clone()).await?;
            Ok(Box::new(Connection { source, address, number }) as Box<dyn Transport>)
        })
    }
}

impl Transport for Connection {
    fn highest(&self, api: Api) -> Option<i16> {
        self.source.highest(api)
    }

    fn is_expiring(&self) -> bool {
        false
    }

    fn exchange<'a>(&'a mut self, request: &'a Encoded) -> BoxFuture<'a, io::Result<BytesMut>> {
        self.source.exchange(self.address.clone(), self.number, request.bytes[..].into())
    }
}
