//! Runs the client side of a SASL login over a connection that the `net` module has opened.

use std::io;
use std::sync::Arc;

use bytes::Bytes;

use super::{ClientLogin, Failure};
use crate::net::BoxFuture;
use crate::net::login::{Credentials, LoginChannel, login_refused};

impl ClientLogin {
    pub fn into_credentials(self) -> Arc<dyn Credentials> {
        Arc::new(self)
    }
}

impl Credentials for ClientLogin {
    fn mechanism(&self) -> &str {
        ClientLogin::mechanism(self).name()
    }

    fn log_in<'a>(
        &'a self,
        host: &'a str,
        channel: &'a mut dyn LoginChannel,
    ) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let (mut exchange, mut challenge) = (self.start(host), Bytes::new());
            while let Some(token) = exchange.step(&challenge).await.map_err(into_io)? {
                challenge = channel.exchange(token.into()).await?;
            }
            Ok(())
        })
    }
}

/// Converts a login failure into an I/O error. A temporary failure, such as an unreachable KDC or identity
/// provider, also gets the kind `InvalidData`, because nodes log errors of that kind.
fn into_io(failure: Failure) -> io::Error {
    match failure.is_temporary {
        true => io::Error::new(io::ErrorKind::InvalidData, failure.reason),
        false => login_refused(&failure.reason),
    }
}
