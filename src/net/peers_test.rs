//! Connections to nodes of this process, and to addresses where nobody answers.

use tokio::net::TcpListener;
use tokio::sync::watch;

use super::super::{Acceptor, BoxFuture, PeerServer, PeerService, Reply, serve_peers};
use super::*;
use crate::protocol::native::NodeHello;
use crate::types::{NodeId, Uuid};

/// Answers each call with its own payload; a payload of "hang" is never answered.
#[derive(Debug)]
struct Echo {
    connected: watch::Sender<i32>,
}

impl PeerService for Echo {
    fn on_call(
        self: Arc<Self>,
        from: Option<NodeHello>,
        frame: Frame,
    ) -> BoxFuture<'static, Result<Reply, WireError>> {
        Box::pin(async move {
            match frame.payload.as_ref() {
                _ if frame.kind == Kind::Hello => Err(WireError::Unexpected),
                b"hang" => std::future::pending().await,
                b"thread" => Ok(Reply::new(&(std::thread::current().name() == Some("data")))),
                b"fail" => Err(WireError::Unexpected),
                _ => {
                    let node_id = from.map(|node| node.node_id);
                    Ok(Reply { payload: frame.payload, ..Reply::new(&node_id) })
                }
            }
        })
    }

    fn on_connected(&self, _: NodeHello) {
        self.connected.send_modify(|count| *count += 1);
    }

    fn on_disconnected(&self, _: NodeHello) {
        self.connected.send_modify(|count| *count -= 1);
    }

    fn on_replica_stream(self: Arc<Self>, _: NodeHello, _: FrameReader, _: FrameWriter) {}
}

struct Server {
    address: HostPort,
    identity: Arc<Identity>,
    stop: watch::Sender<bool>,
    connected: watch::Receiver<i32>,
}

async fn server(cluster: u8) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    let identity = Arc::new(Identity::new(NodeId(1), Uuid([1; 16]), Some(Uuid([cluster; 16]))));
    let (stop, stopped) = watch::channel(false);
    let (sender, connected) = watch::channel(0);
    let service = Arc::new(Echo { connected: sender });
    tokio::spawn(serve_peers(listener, identity.clone(), service, Limits::DEFAULT, stopped));
    let address = HostPort { host: "127.0.0.1".to_owned(), port };
    Server { address, identity, stop, connected }
}

fn peers(cluster: u8) -> Peers {
    let identity = Identity::new(NodeId(2), Uuid([2; 16]), Some(Uuid([cluster; 16])));
    Peers::new(Arc::new(identity), Limits::DEFAULT)
}

async fn echo(peers: &Peers, to: &HostPort, payload: &'static str) -> Result<Bytes, Error> {
    let within = Duration::from_secs(if payload == "hang" { 0 } else { 30 });
    let (node_id, payload): (Option<NodeId>, Bytes) =
        peers.call(to, Kind::Controller, &0_u8, payload.into(), within).await?;
    assert_eq!(node_id, Some(NodeId(2)));
    Ok(payload)
}

#[tokio::test]
async fn an_offered_connection_carries_calls_and_stays_with_its_process() {
    let (_stop, stopped) = watch::channel(false);
    let node = |peers: &Peers, connected| {
        let identity = peers.shared.identity.clone().expect("a node");
        PeerServer::new(identity, Arc::new(Echo { connected }), Limits::DEFAULT, stopped.clone())
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address: HostPort = listener.local_addr().expect("bound").to_string().parse().unwrap();
    let controller = peers(9);
    let serving = node(&controller, watch::channel(0).0).taking_offers(&controller);
    tokio::spawn(serving.serve(Acceptor::new("CONTROLLER", listener)));
    // Port 0 cannot be dialled.
    let own = HostPort { host: "127.0.0.1".to_owned(), port: 0 };
    let offer = |to: &HostPort| {
        let identity = Arc::new(Identity::new(NodeId(4), Uuid([4; 16]), None));
        let (peers, (sender, connected)) =
            (Peers::new(identity, Limits::DEFAULT), watch::channel(0));
        let (server, to, own) = (node(&peers, sender), to.clone(), own.clone());
        (
            tokio::spawn(async move { server.serve_offered(&peers, &to, own).await.unwrap() }),
            connected,
        )
    };

    let (first, mut connected) = offer(&address);
    connected.wait_for(|count| *count == 1).await.expect("accepted");
    assert_eq!(echo(&controller, &own, "a").await.expect("answered"), "a");
    assert!(matches!(
        controller.probe(&own, Duration::from_secs(30)).await,
        ProbeOutcome::Alive(_)
    ));
    assert!(!offer(&address).0.await.unwrap(), "a copy of the broker is declined");
    let combined = server(9).await;
    assert!(!offer(&combined.address).0.await.unwrap(), "so is an offer to another kind of node");

    first.abort();
    assert!(first.await.is_err());
    let (_second, mut connected) = offer(&address);
    connected.wait_for(|count| *count == 1).await.expect("accepted");
    assert_eq!(echo(&controller, &own, "b").await.expect("answered"), "b");
}

#[tokio::test]
async fn calls_share_a_connection_and_find_their_replies() {
    let mut server = server(9).await;
    let peers = peers(9);
    let (a, b, hang, fail) = tokio::join!(
        echo(&peers, &server.address, "a"),
        echo(&peers, &server.address, "b"),
        echo(&peers, &server.address, "hang"),
        echo(&peers, &server.address, "fail"),
    );
    assert_eq!((a.expect("answered"), b.expect("answered")), ("a".into(), "b".into()));
    assert!(hang.is_err());
    assert!(matches!(fail, Err(Error::Remote(WireError::Unexpected))));
    assert_eq!(*server.connected.borrow(), 1);

    server.stop.send_replace(true);
    server.connected.wait_for(|count| *count <= 1).await.expect("server lives");
    // The listener is gone: a call ends by itself, and says that it was not delivered once nobody listens.
    let refused = loop {
        match echo(&peers, &server.address, "c").await {
            Err(error) if error.certainly_not_delivered() => break error,
            _ => tokio::task::yield_now().await,
        }
    };
    assert!(matches!(refused, Error::Connect { .. }));
    assert_eq!(peers.probe(&server.address, Duration::from_secs(30)).await, ProbeOutcome::Refused);
}

#[test]
fn a_transaction_call_moves_its_connection_to_the_data_runtime() {
    use tokio::runtime::Builder;
    let data = Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("data")
        .enable_all()
        .build()
        .unwrap();
    let control = Builder::new_current_thread().enable_all().build().unwrap();
    control.block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: HostPort = listener.local_addr().unwrap().to_string().parse().unwrap();
        let identity = Arc::new(Identity::new(NodeId(1), Uuid([1; 16]), Some(Uuid([9; 16]))));
        let (stop, stopped) = watch::channel(false);
        let service = Arc::new(Echo { connected: watch::channel(0).0 });
        let server = PeerServer::new(identity, service, Limits::DEFAULT, stopped)
            .with_data_runtime(data.handle().clone());
        tokio::spawn(server.serve(Acceptor::new("CONTROLLER", listener)));

        let (broker, voter) = (peers(9), peers(9));
        let hung = broker.send(&address, Kind::ShareState, &0_u8, "hang".into()).await.unwrap();
        let mut sent = Vec::new();
        for (caller, kind, is_on_data) in [
            (&broker, Kind::ShareState, false),
            (&broker, Kind::Enlist, true),
            (&broker, Kind::ShareState, true),
            (&voter, Kind::Controller, false),
        ] {
            let call = caller.send(&address, kind, &0_u8, "thread".into()).await.unwrap();
            sent.push((call, is_on_data));
        }
        for (call, is_on_data) in sent {
            assert_eq!(call.reply::<bool>().await.unwrap().0, is_on_data);
        }
        stop.send_replace(true);
        let closed = timeout(Duration::from_secs(30), hung.reply::<bool>()).await;
        assert!(matches!(closed, Ok(Err(Error::Lost(_)))), "{closed:?}");
    });
}

/// A Raft heartbeat gives up long before a busy node has answered a hello.
#[tokio::test]
async fn a_caller_that_gives_up_leaves_its_connection_to_the_next() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    let address = HostPort { host: "127.0.0.1".to_owned(), port };
    let peers = peers(9);
    echo(&peers, &address, "hang").await.expect_err("nobody accepts yet");

    let (stream, _) = listener.accept().await.expect("a connection");
    let (mut reader, mut writer) = split(stream, Limits::DEFAULT.frame_size_max);
    reader.read_frame().await.expect("readable").expect("a hello");
    let next = tokio::spawn(async move { echo(&peers, &address, "a").await });
    let reply = Identity::new(NodeId(1), Uuid([1; 16]), Some(Uuid([9; 16]))).hello_reply(None);
    writer.write_frame(&Frame::new(Kind::Hello, 0, &reply)).await.expect("writable");
    let call = reader.read_frame().await.expect("readable").expect("the next call");
    let answer = Frame::with_payload(call.kind, call.request_id, &Some(NodeId(2)), call.payload);
    writer.write_frame(&answer).await.expect("writable");
    assert_eq!(next.await.expect("no panic").expect("answered"), "a");
}

/// It does not refuse, and the kernel would ask for two minutes.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[tokio::test]
async fn a_host_that_is_silent_is_given_up() {
    // A full queue of a listener drops what comes.
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind("127.0.0.1:0".parse().expect("an address")).expect("a free port");
    let listener = socket.listen(0).expect("listening");
    let address = listener.local_addr().expect("bound");
    let _queued = TcpStream::connect(address).await.expect("there is room for one");
    let address = HostPort { host: "127.0.0.1".to_owned(), port: address.port() };
    let peers = peers(9);
    let opening = peers.open_stream(&address, Purpose::Control);
    let outcome = timeout(Duration::from_secs(30), opening);
    let error = outcome.await.expect("an end").expect_err("no connection");
    assert!(
        matches!(error, Error::Connect { source, .. } if source.kind() == io::ErrorKind::TimedOut)
    );
}

#[tokio::test]
async fn a_probe_tells_the_incarnation_and_another_cluster_is_refused() {
    let server = server(9).await;
    let alive = WhoAmIReply { node_id: NodeId(1), incarnation: server.identity.incarnation };
    assert_eq!(
        peers(9).probe(&server.address, Duration::from_secs(30)).await,
        ProbeOutcome::Alive(alive)
    );
    let error = echo(&peers(8), &server.address, "a").await.expect_err("another cluster");
    assert!(matches!(error, Error::Refused { .. }) && error.certainly_not_delivered());
}

/// As a follower without news does.
#[tokio::test]
async fn who_only_listens_notices_that_the_other_side_is_gone() {
    let server = server(9).await;
    let opened = peers(9).open_stream(&server.address, Purpose::Replica).await;
    let (reader, _writer, _) = opened.expect("a connection");
    let socket = SockRef::from(reader.socket());
    assert!(socket.keepalive().expect("an option"));
    assert_eq!(socket.tcp_keepalive_time().expect("an option"), Duration::from_secs(5));
}
