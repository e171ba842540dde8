//! Sessions from the request to what is left of the answer.

use super::*;
use crate::protocol::kafka::{FetchTopicResponse, ForgottenTopic};
use crate::types::time;

/// Partition and fetch offset of each entry.
fn request(id: i32, epoch: i32, asked: &[(i32, i64)]) -> FetchRequest {
    let entry = |&(partition, fetch_offset): &(i32, i64)| FetchPartition {
        partition,
        fetch_offset,
        ..Default::default()
    };
    let topic = FetchTopic {
        topic: "t".into(),
        partitions: asked.iter().map(entry).collect(),
        ..Default::default()
    };
    let topics = if asked.is_empty() { Vec::new() } else { vec![topic] };
    FetchRequest { session_id: id, session_epoch: epoch, topics, ..Default::default() }
}

fn forgetting(mut request: FetchRequest, partition: i32) -> FetchRequest {
    let topic =
        ForgottenTopic { topic: "t".into(), partitions: vec![partition], ..Default::default() };
    request.forgotten_topics_data.push(topic);
    request
}

/// Partitions that are to be read, in their order, and their fetch offsets.
fn reads(request: &FetchRequest) -> Vec<(i32, i64)> {
    let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|it| (it.partition, it.fetch_offset)).collect()
}

fn answer(partition_index: i32, high_watermark: i64, size: usize) -> FetchPartitionResponse {
    let records = Records::Gap(size);
    FetchPartitionResponse { partition_index, high_watermark, records, ..Default::default() }
}

/// The partitions that the request reads and those of the answer, and the session.
type Exchanged = (Vec<(i32, i64)>, Vec<i32>, i32);

struct Client<'a> {
    sessions: &'a FetchSessions,
    connection: AtomicI32,
    now: Instant,
}

impl<'a> Client<'a> {
    fn new(sessions: &'a FetchSessions, now: Instant) -> Self {
        Self { sessions, connection: AtomicI32::new(0), now }
    }

    fn fetch(
        &self,
        mut request: FetchRequest,
        answer: impl Fn(i32) -> FetchPartitionResponse,
    ) -> Result<Exchanged, ErrorCode> {
        let plan = self.sessions.begin(&mut request, 12, self.now)?;
        let asked = reads(&request);
        let topic = FetchTopicResponse {
            topic: "t".into(),
            partitions: asked.iter().map(|(partition, _)| answer(*partition)).collect(),
            ..Default::default()
        };
        let mut response = FetchResponse { responses: vec![topic], ..Default::default() };
        self.sessions.finish(plan, &mut response, &self.connection, self.now);
        let told = response.responses.iter().flat_map(|topic| &topic.partitions);
        Ok((asked, told.map(|it| it.partition_index).collect(), response.session_id))
    }

    fn open(&self, partitions: i32) -> i32 {
        let asked: Vec<_> = (0..partitions).map(|partition| (partition, 0)).collect();
        self.fetch(request(0, 0, &asked), |it| answer(it, 5, 0)).unwrap().2
    }
}

#[test]
fn a_session_asks_for_changes_and_is_told_changes() {
    let sessions = FetchSessions::new(10);
    let client = Client::new(&sessions, time::now());
    let idle = |partition| answer(partition, 5, 0);
    let (_, told, id) = client.fetch(request(0, 0, &[(0, 0), (1, 0), (2, 0)]), idle).unwrap();
    assert!(id > 0 && told == [0, 1, 2], "{told:?}");

    let nothing = client.fetch(request(id, 1, &[]), idle).unwrap();
    assert_eq!(nothing, (vec![(0, 0), (1, 0), (2, 0)], vec![], id));
    let records = |partition| answer(partition, 5, if partition == 0 { 99 } else { 0 });
    assert_eq!(client.fetch(request(id, 2, &[]), records).unwrap().1, [0]);
    let moved = |partition| answer(partition, if partition == 1 { 6 } else { 5 }, 0);
    let (asked, told, _) = client.fetch(request(id, 3, &[(0, 5)]), moved).unwrap();
    assert_eq!(asked, [(1, 0), (2, 0), (0, 5)], "whoever had records comes last");
    assert_eq!(told, [1]);
    let next = forgetting(request(id, 4, &[(3, 7)]), 1);
    let (asked, told, _) = client.fetch(next, moved).unwrap();
    assert_eq!((asked, told), (vec![(2, 0), (0, 5), (3, 7)], vec![3]));

    // Errors and hints are told as often as they come, and what follows them once.
    let failed = |partition| FetchPartitionResponse { error_code: 6, ..answer(partition, 5, 0) };
    let elsewhere =
        |partition| FetchPartitionResponse { preferred_read_replica: 2, ..answer(partition, 5, 0) };
    let told = |epoch, answer: &dyn Fn(i32) -> FetchPartitionResponse| {
        client.fetch(request(id, epoch, &[]), answer).unwrap().1.len()
    };
    let expected = [told(5, &failed), told(6, &failed), told(7, &idle), told(8, &idle)];
    assert_eq!(expected, [3, 3, 3, 0]);
    assert_eq!([told(9, &elsewhere), told(10, &elsewhere), told(11, &idle)], [3, 3, 3]);
}

#[test]
fn a_session_that_is_not_as_the_client_thinks_is_refused() {
    let sessions = FetchSessions::new(10);
    let client = Client::new(&sessions, time::now());
    let idle = |partition| answer(partition, 5, 0);
    let id = client.open(1);
    let fetch = |id, epoch| client.fetch(request(id, epoch, &[]), idle).map(|fetched| fetched.2);
    assert_eq!(fetch(id ^ 1, 1), Err(ErrorCode::FetchSessionIdNotFound));
    assert_eq!(fetch(id, 2), Err(ErrorCode::InvalidFetchSessionEpoch));
    let by_id = sessions.begin(&mut request(id, 1, &[]), 13, client.now);
    assert_eq!(by_id.unwrap_err(), ErrorCode::FetchSessionTopicIdError);
    assert_eq!(fetch(id, 1), Ok(id));
    assert_eq!(fetch(id, 1), Err(ErrorCode::InvalidFetchSessionEpoch), "again");

    // An answer that was overtaken by the next request.
    let late = sessions.begin(&mut request(id, 2, &[]), 12, client.now).unwrap();
    assert_eq!(fetch(id, 3), Ok(id));
    let mut response = FetchResponse::default();
    sessions.finish(late, &mut response, &client.connection, client.now);
    assert_eq!(response.error_code, ErrorCode::InvalidFetchSessionEpoch.code());

    let last = client.fetch(forgetting(request(id, 4, &[]), 0), idle).unwrap();
    assert_eq!(last, (vec![], vec![], 0), "a session of nothing ends");
    assert_eq!(fetch(id, 5), Err(ErrorCode::FetchSessionIdNotFound));
    let id = client.open(1);
    assert_eq!(client.fetch(request(id, -1, &[(0, 0)]), idle).unwrap().2, 0, "it says good-bye");
    assert_eq!(fetch(id, 1), Err(ErrorCode::FetchSessionIdNotFound));
}

#[test]
fn slots_are_bounded_and_shared() {
    let sessions = FetchSessions::new(2);
    let start = time::now();
    let greedy = Client::new(&sessions, start);
    let (first, second) = (greedy.open(2), greedy.open(2));
    assert!(first > 0 && second > 0);
    assert_eq!(sessions.by_id.lock().len(), 1, "a connection has one");
    let steady = Client::new(&sessions, start);
    let steady_id = steady.open(4);
    assert!(steady_id > 0);
    assert_eq!(Client::new(&sessions, start).open(9), 0, "all slots are in use");
    assert!(greedy.open(2) > 0, "its own");

    let later = start + IDLE_MAX + Duration::from_secs(1);
    let idle = |partition| answer(partition, 5, 0);
    let steady = Client { now: later, ..steady };
    assert_eq!(steady.fetch(request(steady_id, 1, &[]), idle).unwrap().2, steady_id);
    assert!(Client::new(&sessions, later).open(1) > 0, "instead of the idle one");
    assert_eq!(Client::new(&sessions, later).open(4), 0, "none is idle, and none smaller is old");
    assert!(Client::new(&sessions, later).open(5) > 0, "larger than one that is old");
}

/// One request may name half a million partitions of a topic whose name takes megabytes.
#[test]
fn sessions_remember_no_name_that_no_topic_has() {
    let sessions = FetchSessions::new(10);
    let client = Client::new(&sessions, time::now());
    let idle = |partition| answer(partition, 5, 0);
    let renamed = |mut request: FetchRequest, size: usize| {
        request.topics[0].topic = "n".repeat(size).into();
        request
    };
    let opened = client.fetch(renamed(request(0, 0, &[(0, 0)]), 250), idle).unwrap();
    assert_eq!(opened, (vec![(0, 0)], vec![0], 0), "answered, but not remembered");
    let id = client.fetch(renamed(request(0, 0, &[(0, 0)]), 249), idle).unwrap().2;
    assert!(id > 0);
    let added = client.fetch(renamed(request(id, 1, &[(1, 0)]), 250), idle);
    assert_eq!(added, Err(ErrorCode::InvalidTopicException));
    assert_eq!(client.fetch(request(id, 1, &[]), idle).unwrap().2, id, "it goes on");
}

#[test]
fn sessions_remember_a_bounded_number_of_partitions() {
    let sessions = FetchSessions { partitions_max: 10, ..FetchSessions::new(10) };
    let start = time::now();
    let (first, second) = (Client::new(&sessions, start), Client::new(&sessions, start));
    let idle = |partition| answer(partition, 5, 0);
    let id = first.open(6);
    assert!(id > 0);
    assert_eq!(second.open(5), 0, "too many with the others");
    assert!(second.open(4) > 0);
    assert_eq!(first.fetch(request(id, 1, &[(5, 9)]), idle).unwrap().2, id, "nothing new");
    let grown = first.fetch(request(id, 2, &[(6, 0)]), idle);
    assert_eq!(grown, Err(ErrorCode::FetchSessionIdNotFound));
    assert!(first.open(3) > 0);
    let later = start + IDLE_MAX + Duration::from_secs(1);
    assert_eq!(Client::new(&sessions, later).open(8), 0, "too many with either of the others");
    assert_eq!(sessions.by_id.lock().len(), 2, "none has gone for nothing");
    assert!(Client::new(&sessions, later).open(7) > 0, "instead of one that is idle");
}
