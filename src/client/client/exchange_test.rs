//! Requests of Kafka's protocol to the brokers of `scripted_test`: some are down, others silent.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::Error;
use super::exchange::{Exchange, Whom};
use super::kafka::{framed, read_frame};
use super::scripted_test::{World, brokers};
use crate::protocol::kafka::{
    Api, ApiVersionRange, ApiVersionsRequest, ApiVersionsResponse, Coordinator,
    FindCoordinatorRequest, FindCoordinatorResponse, ListGroupsRequest, ListGroupsResponse,
    ListedGroup, Reader, RequestHeader, encode_response,
};

/// What brokers do with Kafka's requests.
#[derive(Default)]
pub(super) struct Script {
    /// It breaks the connection, and the others know from then on that it is gone.
    dying: Option<i32>,
    pub(super) fenced: Option<i32>,
    /// It answers nothing.
    frozen: Option<i32>,
    /// How often somebody was told where a coordinator is.
    searches: usize,
    /// Brokers know only the first version of this API.
    outdated: Option<Api>,
    /// How often versions were asked for.
    handshakes: usize,
}

/// Serves a connection of which the length of the first frame was read.
pub(super) async fn serve(stream: TcpStream, length: [u8; 4], me: i32, world: Arc<Mutex<World>>) {
    let (read, mut write) = stream.into_split();
    let mut read = (&length[..]).chain(read);
    while let Ok(frame) = read_frame(&mut read).await {
        let header = RequestHeader::read(&mut Reader::new(frame)).expect("from our client");
        let answer = {
            let mut world = world.lock();
            if world.script.dying == Some(me) {
                world.script.fenced = Some(me);
                return;
            }
            if world.script.frozen == Some(me) {
                continue;
            }
            answer(me, &header, &mut world)
        };
        if write.write_all(&answer).await.is_err() {
            return;
        }
    }
}

/// Broker 2 coordinates everything.
fn answer(me: i32, header: &RequestHeader, world: &mut World) -> Vec<u8> {
    let (version, id) = (header.api_version, header.correlation_id);
    let encoded = match Api::from_key(header.api_key) {
        Some(Api::ApiVersions) => {
            world.script.handshakes += 1;
            let api_keys = Api::ALL.iter().map(|&api| {
                let (min_version, newest) = api.served().into_inner();
                let is_outdated = world.script.outdated == Some(api);
                let max_version = if is_outdated { min_version } else { newest };
                ApiVersionRange { api_key: api.key(), min_version, max_version }
            });
            let response =
                ApiVersionsResponse { api_keys: api_keys.collect(), ..Default::default() };
            encode_response::<ApiVersionsRequest>(version, id, &response)
        }
        Some(Api::FindCoordinator) => {
            world.script.searches += 1;
            let address = &world.addresses[1];
            let (host, port) = (address.host.clone().into(), address.port.into());
            let coordinators = vec![Coordinator { host, port, ..Default::default() }];
            let response = FindCoordinatorResponse { coordinators, ..Default::default() };
            encode_response::<FindCoordinatorRequest>(version, id, &response)
        }
        Some(Api::ListGroups) => {
            let group_id = format!("of-{me}").into();
            let groups = vec![ListedGroup { group_id, ..Default::default() }];
            let response = ListGroupsResponse { groups, ..Default::default() };
            encode_response::<ListGroupsRequest>(version, id, &response)
        }
        other => panic!("{other:?} is not part of the script"),
    };
    framed(&encoded.expect("small"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_groups_of_those_that_live_are_listed() {
    let (world, client) = brokers(1, 0).await;
    world.lock().script.dying = Some(1);
    let groups = client.admin().list_groups().await.expect("one broker is left");
    let names: Vec<&str> = groups.iter().map(|group| group.group_id.as_str()).collect();
    assert_eq!(names, ["of-2"]);
}

/// A transaction asks the coordinator of its id and that of a group in turn.
#[tokio::test(flavor = "multi_thread")]
async fn each_coordinator_is_looked_for_once_though_a_broker_is_frozen() {
    let (world, client) = brokers(1, 0).await;
    world.lock().script.frozen = Some(1);
    let mut exchange = Exchange::new(client.cluster.clone());
    let started = Instant::now();
    for _ in 0..3 {
        for whom in [Whom::Group("g".into()), Whom::Transactions("t".into())] {
            let request = ListGroupsRequest::default();
            exchange.ask(&whom, 5, &request, |it| it.error_code).await.expect("answered");
        }
    }
    let took = started.elapsed();
    assert!(took < Duration::from_secs(5), "{took:?}");
    assert_eq!(world.lock().script.searches, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_version_that_the_broker_lacks_is_named_and_not_retried() {
    let (world, client) = brokers(1, 0).await;
    world.lock().script.outdated = Some(Api::ListGroups);
    let address = world.lock().addresses[0].clone();
    let mut exchange = Exchange::new(client.cluster.clone());
    let (whom, request) = (Whom::Broker(address.clone()), ListGroupsRequest::default());
    for _ in 0..2 {
        exchange.ask(&whom, 0, &request, |it| it.error_code).await.expect("it has this version");
    }
    let refused = exchange.ask(&whom, 5, &request, |it| it.error_code).await;
    let message = format!("the broker at {address} does not serve version 5 of ListGroups");
    assert_eq!(refused.err(), Some(Error::Protocol(message)));
    assert_eq!(world.lock().script.handshakes, 1);
}
