//! Asking a node whether it is ready, as a load balancer would.

use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, StatusCode};
use tokio::time::sleep;
use tokio_rustls::TlsConnector;

use super::admin_port::send;
use super::secure::Probe;

/// Between two questions to a node that is not ready.
const INTERVAL: Duration = Duration::from_millis(10);
/// Longer, because each question costs a handshake.
const INTERVAL_TLS: Duration = Duration::from_millis(50);
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Completes when the node with this admin port says that it is ready.
pub(super) async fn wait_until_ready(admin_port: u16) {
    while !is_ready(admin_port, None).await {
        sleep(INTERVAL).await;
    }
}

/// As [`wait_until_ready`], over HTTPS.
pub(super) async fn wait_until_ready_over_tls(admin_port: u16, probe: Probe) {
    while !is_ready(admin_port, Some(&probe.connector)).await {
        sleep(INTERVAL_TLS).await;
    }
}

async fn is_ready(admin_port: u16, tls: Option<&TlsConnector>) -> bool {
    let request = Request::get("/readyz").body(Bytes::new()).expect("a valid request");
    send(admin_port, tls, request, ANSWER_MAX).await.is_ok_and(|it| it.status() == StatusCode::OK)
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn waits_for_a_200() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let port = listener.local_addr().expect("bound").port();
        let serve = async {
            for answer in ["HTTP/1.1 503 Service Unavailable\r\n\r\n", "HTTP/1.1 200 OK\r\n\r\n"] {
                let (mut stream, _) = listener.accept().await.expect("asked");
                let mut request = [0; 1024];
                let size = stream.read(&mut request).await.expect("a request");
                assert!(request[..size].starts_with(b"GET /readyz"));
                stream.write_all(answer.as_bytes()).await.expect("answered");
            }
        };
        tokio::join!(serve, wait_until_ready(port));
    }
}
