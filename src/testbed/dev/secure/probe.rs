//! TLS connections to the listeners of development nodes, for readiness and certificate checks and for the gateway.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::{Resumption, WantsClientCert};
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, ConfigBuilder, RootCertStore};

use super::certificates::key_store;
use super::{CA, Secrets};

/// A TLS client for checking a node's listeners. It presents the node's own certificate to listeners that ask for
/// one.
pub(crate) struct Probe {
    pub(in crate::dev) connector: TlsConnector,
    certificate: CertificateDer<'static>,
}

impl Probe {
    pub(crate) fn new(secrets: &Secrets, id: u16) -> io::Result<Self> {
        let store = key_store(id);
        let certificate = secrets.certificate(&store)?;
        let key = PrivateKeyDer::from_pem_file(secrets.path(&store))
            .map_err(|_| secrets.damaged(&store, "no readable private key"))?;
        let mut config = secrets
            .trusting_authority()?
            .with_client_auth_cert(vec![certificate.clone()], key)
            .map_err(|error| secrets.damaged(&store, error))?;
        // A resumed session would report the certificate of the first handshake.
        config.resumption = Resumption::disabled();
        Ok(Self { connector: Arc::new(config).into(), certificate })
    }

    async fn connect(&self, address: SocketAddr) -> io::Result<TlsStream<TcpStream>> {
        let socket = TcpStream::connect(address).await?;
        Box::pin(self.connector.connect(address.ip().into(), socket)).await
    }

    /// Whether the listener serves the certificate that was in the node's key store when this probe was made.
    pub(crate) async fn is_served_at(&self, address: SocketAddr) -> io::Result<bool> {
        let stream = self.connect(address).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        Ok(chain.first() == Some(&self.certificate))
    }
}

impl Secrets {
    /// Returns a TLS connector without a client certificate, so that requests sent through it never get a node's
    /// permissions.
    pub(in crate::dev) fn anonymous_connector(&self) -> io::Result<TlsConnector> {
        Ok(Arc::new(self.trusting_authority()?.with_no_client_auth()).into())
    }

    fn trusting_authority(&self) -> io::Result<ConfigBuilder<ClientConfig, WantsClientCert>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate(CA)?).map_err(|error| self.damaged(CA, error))?;
        #[expect(deprecated, reason = "ring has no post-quantum key exchange, but needs only cc")]
        let provider = Arc::new(ring::default_provider());
        let builder =
            ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        Ok(builder.map_err(io::Error::other)?.with_root_certificates(roots))
    }

    fn certificate(&self, name: &str) -> io::Result<CertificateDer<'static>> {
        CertificateDer::from_pem_file(self.path(name))
            .map_err(|_| self.damaged(name, "no readable certificate"))
    }
}
