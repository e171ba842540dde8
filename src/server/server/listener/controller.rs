//! Serves Kafka admin clients on a controller listener (KIP-919).
//!
//! Invariant: these clients are authenticated, authorized and limited as on a client listener. A client connection is
//! never treated as a node's connection.

use std::sync::{Arc, OnceLock};

use tokio::runtime::Handle;

use super::{ClientServer, Counted, throttle};
use crate::net::{Caller, KafkaClients, Stream};
use crate::server::kafka::{self, ControllerListener, Front};
use crate::service::{Authentication, Principal, RequestContext};
use crate::types::listener::ListenerName;
use crate::types::log::{debug, info, warn};
use crate::types::tasks::boxed;

/// Serves the Kafka clients of one controller listener, on a runtime separate from the quorum's.
struct ControllerClients {
    server: Arc<ClientServer>,
    listener: ControllerListener,
    front: OnceLock<Arc<Front>>,
    runtime: Handle,
}

impl ClientServer {
    pub fn on_controller_listener(
        self: &Arc<Self>,
        listener: ControllerListener,
        runtime: Handle,
    ) -> Arc<dyn KafkaClients> {
        let (server, front) = (self.clone(), OnceLock::new());
        Arc::new(ControllerClients { server, listener, front, runtime })
    }
}

impl KafkaClients for ControllerClients {
    fn adopt(self: Arc<Self>, stream: Stream, caller: Caller, first: Vec<u8>) {
        self.runtime.clone().spawn(boxed(async move {
            match stream.rehome() {
                Ok(stream) => self.serve(stream, caller, &first).await,
                Err(error) => debug!(peer = %caller.address, %error, "a client's connection ended"),
            }
        }));
    }
}

impl ControllerClients {
    async fn serve(&self, stream: Stream, caller: Caller, first: &[u8]) {
        let (server, peer, listener) = (&self.server, caller.address, &caller.listener);
        // While `controller.listener.plaintext` is set, the listener takes plaintext from nodes.
        if self.listener.has_tls && matches!(stream, Stream::Plain(_)) {
            return info!(%peer, %listener, "plaintext client on a TLS listener; check its security.protocol");
        }
        let Some(service) = server.admin_service.get() else {
            return debug!(%peer, %listener, "closed a client connection: the node is starting");
        };
        if let Err(refusal) = service.admit_to_controller() {
            if server.refusal_warnings.is_due() {
                warn!(%peer, %listener, "refused a client's connection: {}", refusal.message);
            }
            return;
        }
        let admitted = match server.admission.admit(listener, peer.ip()) {
            Ok(admitted) => admitted,
            Err(limit) => return server.report_refusal(peer, &limit),
        };
        throttle(&admitted).await;
        if let Err(quota) = service.admit_connection(peer.ip()).await {
            return server.report_refusal(peer, &quota);
        }
        let _counted = Counted::new(&server.config.metrics.connections);
        // With SASL, a certificate only admits the connection. The login names the principal.
        let sasl = server.authenticator(listener);
        let certified = caller.user.as_deref().filter(|_| sasl.is_none());
        let principal = certified.map_or_else(Principal::anonymous, Principal::user);
        let mut context = RequestContext::new(principal, ListenerName::new(listener), peer.ip());
        if certified.is_some() {
            context = context.authenticated_by(Authentication::Certificate);
            service.audit_certificate_login(&context);
        }
        let front = self.front.get_or_init(|| {
            Front::of_controller(service.clone(), self.listener.clone(), server.config.clone())
        });
        let shutdown = server.shutdown.clone();
        kafka::serve(stream, peer, context, sasl, first, front.clone(), shutdown).await;
    }
}
