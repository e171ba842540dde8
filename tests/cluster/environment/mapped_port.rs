//! Tests a node that cannot reach its own advertised address, as in a container with a mapped port.

use super::server::{CLIENTS, Server};
use crate::harness::kontiki;

/// The index of the advertised port, which is reserved for this test but has no listener.
const MAPPED: u16 = 3;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reaches_itself_and_commands_name_the_advertised_address() {
    let mut server = Server::new("");
    let (bound, advertised) = (server.address(CLIENTS), server.address(MAPPED));
    server.set(&format!("advertised.listeners={advertised}"));
    server.launch("");
    server.ready().await;
    server.create_topic("t", 1).await;
    for path in ["/v1/topics/t/records?from=earliest", "/v1/groups", "/v1/transactions"] {
        assert_eq!(server.get(path).map(drop), Ok(()), "{path}");
    }
    let input = server.path("input");
    std::fs::write(&input, "x\n").unwrap();
    let produce = format!("produce t -f {}", input.display());
    for line in [&produce, "consume t --until-end", "group list"] {
        let options = ["--bootstrap", &bound, "--timeout", "1"];
        let output = kontiki().args(line.split(' ')).args(options).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        let is_named = said.contains(&format!("advertised address {advertised}"));
        assert!(!output.status.success() && is_named, "{line}: {said}");
    }
}
