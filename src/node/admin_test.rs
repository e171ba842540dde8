//! Tests of the admin port's threads and operations in a real node.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use tokio::runtime::{Handle, Runtime};

use super::{Node, testing};
use crate::client::{Client, NewTopic};
use crate::cluster::{BrokerAccess, ClusterService};
use crate::net::Connector;
use crate::service::{AclOperation, Authorizer, Policy, RequestContext, Resource, Service};

/// Occupies the runtime's thread, as a handler that blocks would, until the result is dropped.
fn block(runtime: &Handle) -> SyncSender<()> {
    let (release, released) = sync_channel(0);
    runtime.spawn(async move { released.iter().count() });
    release.send(()).unwrap();
    release
}

fn get(node: &Node, path: &str) -> TcpStream {
    let mut stream = TcpStream::connect(node.endpoints().admin.to_string()).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    stream
}

fn response(mut stream: TcpStream) -> String {
    stream.set_nonblocking(false).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
fn a_blocked_v1_handler_stops_neither_raft_nor_probes() {
    let (data, address) = (tempfile::tempdir().unwrap(), testing::free_address());
    let node = testing::start(data.path(), &address);
    let threads = node.control.as_ref().unwrap();
    let runtime = Runtime::new().unwrap();
    let admin = runtime.block_on(Client::connect(&[address])).unwrap().admin();
    let commit = |name| runtime.block_on(admin.create_topic(NewTopic::new(name))).unwrap();

    let blocked_api = block(threads.admin_api());
    let pending = get(&node, "/v1/topics");
    for path in ["/healthz", "/metrics"] {
        assert!(response(get(&node, path)).starts_with("HTTP/1.1 200"), "{path}");
    }
    // On a loaded machine the answer may be 503.
    assert!(response(get(&node, "/readyz")).starts_with("HTTP/1.1 "));
    commit("first");
    let blocked_listener = block(threads.admin());
    commit("second");

    pending.set_nonblocking(true).unwrap();
    assert_eq!(pending.peek(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    drop((blocked_api, blocked_listener));
    let topics = response(pending);
    assert!(topics.contains("first") && topics.contains("second"), "{topics}");
    node.shut_down();
}

/// Allows everything on resources named `public`, and nothing else.
#[derive(Debug)]
struct OnlyPublic;

impl Authorizer for OnlyPublic {
    fn allows(&self, _: &RequestContext, _: AclOperation, resource: Resource<'_>) -> bool {
        matches!(
            resource,
            Resource::Topic("public")
                | Resource::Group("public")
                | Resource::TransactionalId("public")
        )
    }
}

#[test]
fn results_fetched_with_the_nodes_identity_are_filtered_for_the_caller() {
    let (data, address) = (tempfile::tempdir().unwrap(), testing::free_address());
    let node = testing::start(data.path(), &address);
    let policy = Policy { authorizer: Some(Arc::new(OnlyPublic)), ..Policy::default() };
    let access = BrokerAccess::new(Connector::of_client(), Default::default());
    let service = ClusterService::local(Service::new(node.parts.clone(), policy), Some(access));
    Runtime::new().unwrap().block_on(async {
        let client = Client::connect(&[address]).await.unwrap();
        let (admin, context) = (client.admin(), &RequestContext::for_test());
        for name in ["public", "secret"] {
            admin.create_topic(NewTopic::new(name)).await.unwrap();
            client.transactional(name, Duration::from_secs(60)).await.unwrap();
            for group in ["public", "secret"] {
                admin.reset_group_offsets(group, name, &[(0, 0)].into()).await.unwrap();
            }
        }
        // These wait until every coordinator has loaded.
        assert_eq!(admin.list_groups().await.unwrap().len(), 2);
        assert_eq!(admin.list_transactions().await.unwrap().len(), 2);
        for view in [
            format!("{:?}", service.list_topics(context).await.unwrap()),
            format!("{:?}", service.list_groups(context).await.unwrap()),
            format!("{:?}", service.list_transactions(context).await.unwrap()),
            format!("{:?}", service.describe_group(context, "public").await.unwrap().offsets),
        ] {
            assert!(view.contains("public") && !view.contains("secret"), "{view}");
        }
    });
    node.shut_down();
}
