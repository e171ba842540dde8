//! Tests the copying of group offsets by a link, on real brokers of which one gets its metadata late.

use tokio::net::TcpListener;

use super::*;
use crate::broker::control_plane::ControlPlane;
use crate::broker::link::status::Progress;
use crate::broker::testing::{Nodes, until};
use crate::controller::ControllerCall;
use crate::controller::envelope::Request;
use crate::controller::link::{ChangeLink, LinkChange, SyncTopics, WantedTopic};
use crate::metadata::config::Durability;
use crate::metadata::link::{LinkOptions, SourceAccess};
use crate::protocol::kafka::OffsetFetchGroup;
use crate::types::{LeaderEpoch, random};

const LONG: Duration = Duration::from_secs(120);
const LAGGING: NodeId = NodeId(3);

async fn submit<R: Request>(nodes: &Nodes, request: R) -> R::Reply {
    let reply = nodes.controller.submit(ControllerCall::new("test", request.to_request()), LONG);
    R::read_reply(&reply.await.expect("answered").expect("decided")).expect("a reply")
}

async fn change(nodes: &Nodes, change: LinkChange) {
    submit(nodes, ChangeLink::new("l", change, false)).await;
}

/// Creates a link and one mirror partition of a source that never answers.
async fn create_mirror(nodes: &Nodes, source: &TcpListener) -> TopicIdPartition {
    let address = source.local_addr().expect("bound").to_string();
    let bootstrap = vec![address.parse().expect("an address")];
    let create = LinkChange::Create {
        access: SourceAccess { bootstrap, ..SourceAccess::default() },
        source_cluster_id: "source".to_owned(),
        options: LinkOptions::default(),
        pending: BTreeMap::new(),
    };
    change(nodes, create).await;
    let id = TopicIdPartition { topic_id: random::uuid(), partition: 0 };
    let topic = WantedTopic {
        name: "t".to_owned(),
        source_topic_id: random::uuid(),
        new_topic_id: id.topic_id,
        leader_epochs: vec![LeaderEpoch(0)],
        configs: BTreeMap::new(),
    };
    let (link, source_cluster_id) = ("l".to_owned(), "source".to_owned());
    let results = submit(nodes, SyncTopics { link, source_cluster_id, topics: vec![topic] }).await;
    assert!(results[0].is_ok(), "{results:?}");
    until("all know the mirror", || nodes.brokers().all(|it| is_active(&it.links.view(), id)))
        .await;
    id
}

async fn group_coordinated_by(broker: &Broker) -> String {
    for name in (0..1000).map(|it| it.to_string()) {
        let found = broker.find_coordinator(InternalTopic::ConsumerOffsets, &name).await;
        if found.expect("a coordinator") == broker.node_id() {
            return name;
        }
    }
    panic!("it coordinates no group");
}

/// Copies offset 100 for `group`, given a leader that reported the high watermark `end`. Returns the sync's notes.
async fn copy(broker: &Broker, group: &str, id: TopicIdPartition, end: Offset) -> Vec<Note> {
    let offset =
        LinkedOffset { partition: id, offset: 100, metadata: String::new(), adopted_at: None };
    let group = LinkedGroup { name: group.to_owned(), is_share: false, offsets: vec![offset] };
    let report = LeaderReport {
        start: 0,
        last_stable: end,
        high_watermark: end,
        progress: Progress::default(),
    };
    let mut sync = OffsetSync::default();
    sync.commit(broker, vec![group], &Reports::from([(id, report)])).await;
    sync.notes
}

async fn committed(broker: &Broker, group: &str) -> Offset {
    let fetch =
        OffsetFetchGroup { group_id: group.to_owned().into(), topics: None, ..Default::default() };
    let groups = &broker.coordinators().groups;
    let fetched =
        groups.read(group, move |shard, context| shard.fetch_offsets(&fetch, true, context));
    fetched.await.expect("it coordinates the group").topics[0].partitions[0].committed_offset
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_has_not_seen_a_cut_over_moves_no_group_past_it() {
    let mut nodes = Nodes::start(2, Durability::PageCache).await;
    let control = nodes.add_lagging(LAGGING).await;
    let source = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let id = create_mirror(&nodes, &source).await;
    let broker = nodes.broker(LAGGING);
    let group = group_coordinated_by(broker).await;
    let loaded = async {
        while !copy(broker, &group, id, 5).await.is_empty() {
            sleep(POLL).await;
        }
    };
    tokio::time::timeout(LONG, loaded).await.expect("the coordinator loads");
    assert_eq!(committed(broker, &group).await, 5);

    let held = control.hold().await;
    change(&nodes, LinkChange::Stop { topics: Vec::new(), ends_link: true }).await;
    // The leader has cut over at 5, and has taken three local writes.
    let notes = copy(broker, &group, id, 8).await;
    assert_eq!(committed(broker, &group).await, 5);
    assert!(
        notes[0].is_problem && notes[0].to_string().contains("metadata is current"),
        "{notes:?}"
    );

    // The metadata arrives while the copy waits for it.
    tokio::join!(biased; copy(broker, &group, id, 8), async { drop(held) });
    assert_eq!(committed(broker, &group).await, 5);
}
