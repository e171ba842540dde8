//! Tests the precedence, sharing and rates of quotas, in simulated time.

use std::cell::Cell;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

use futures_util::FutureExt;

use super::buckets::BUCKETS_MAX;
use super::testing::ManualClock;
use super::*;
use crate::metadata::security::QuotaKey::*;

/// The quota entities that match user `alice` with client id `app`, in Kafka's order of precedence.
const ENTITIES: [&str; 8] = [
    "user=alice client-id=app",
    "user=alice client-id",
    "user=alice",
    "user client-id=app",
    "user client-id",
    "user",
    "client-id=app",
    "client-id",
];

fn start(entity: &str, key: QuotaKey, value: f64) -> (Arc<ClientQuotas>, Arc<ManualClock>) {
    let (quotas, clock) = ClientQuotas::with_manual_clock(QuotaSettings::default());
    quotas.set(entity, &[(key, value)]);
    (quotas, clock)
}

fn connect(quotas: &Arc<ClientQuotas>, user: &str, client_id: &str) -> Option<Arc<Meter>> {
    ConnectionMeter::new(quotas.clone(), user).of_client(client_id)
}

fn alice(quotas: &Arc<ClientQuotas>) -> Arc<Meter> {
    connect(quotas, "alice", "app").unwrap()
}

fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
    future.poll(&mut Context::from_waker(Waker::noop()))
}

fn produces_now(meter: &Meter, bytes: usize) -> bool {
    meter.admit(Some(bytes)).now_or_never().is_some()
}

/// Polls the never-ending `clients` for `seconds` of simulated time, in steps of 10 ms.
fn run<F: Future>(clock: &ManualClock, seconds: u64, clients: impl Iterator<Item = F>) {
    let mut clients: Vec<_> = clients.map(Box::pin).collect();
    let end = clock.now() + Duration::from_secs(seconds);
    while clock.now() < end {
        clients.iter_mut().for_each(|client| assert!(poll(client.as_mut()).is_pending()));
        clock.advance_ms(10);
    }
}

#[test]
fn the_most_specific_entity_that_sets_a_key_applies() {
    let quotas = ClientQuotas::default();
    for mask in (0..256_u32).rev() {
        for (rank, entity) in (0..).zip(ENTITIES) {
            let key = if mask & (1 << rank) == 0 { ConsumerByteRate } else { ProducerByteRate };
            quotas.set(entity, &[(key, f64::from(rank + 1))]);
        }
        let subject = Subject::Client { user: "alice", client_id: "app" };
        let found = quotas.bucket(ProducerByteRate, subject).map(|it| it.rule.value);
        assert_eq!(found, (mask != 0).then(|| f64::from(mask.trailing_zeros() + 1)), "{mask:b}");
    }
    ENTITIES.iter().for_each(|entity| quotas.set(entity, &[]));
    assert!(!quotas.is_active() && quotas.state.lock().buckets.all.is_empty());
}

#[test]
fn clients_share_a_quota_if_they_agree_in_the_components_of_its_entity() {
    for entity in ENTITIES {
        let (quotas, _) = start(entity, ProducerByteRate, 10.0);
        assert!(produces_now(&alice(&quotas), 100));
        let shares = |user, id| connect(&quotas, user, id).is_some_and(|it| !produces_now(&it, 1));
        assert!(shares("alice", "app"), "{entity}");
        assert_eq!(shares("alice", ""), !entity.contains("client-id"), "{entity}");
        assert_eq!(shares("bob", "app"), !entity.contains("user"), "{entity}");
    }
}

#[test]
fn byte_rates_hold_within_a_tenth_over_20_seconds_whatever_clients_do() {
    let cases = [(1, 16_000), (1, 500_000), (1, 1_000_000), (50, 16_000), (8, 1_000_000)];
    for key in [ProducerByteRate, ConsumerByteRate] {
        for ((connections, size), reconnects) in
            cases.iter().flat_map(|it| [(*it, false), (*it, true)])
        {
            let (quotas, clock) = &start("user", key, 1e6);
            assert!(produces_now(&alice(quotas), 1));
            clock.advance_ms(60_000);
            let totals = vec![Cell::new(0); connections];
            let clients = totals.iter().map(|total| async move {
                let own = alice(quotas);
                loop {
                    let meter = if reconnects { alice(quotas) } else { own.clone() };
                    meter.unmuted().await;
                    meter.admit(Some(size)).await;
                    total.set(total.get() + if meter.admit_fetched(size).await { size } else { 0 });
                }
            });
            run(clock, 20, clients);
            let case = format!("{key:?}, size {size}, reconnects {reconnects}: {totals:?}");
            let total: usize = totals.iter().map(Cell::get).sum();
            assert!((19_000_000..=21_500_000).contains(&total), "{case}");
            assert!(reconnects || totals.iter().all(|it| it.get() > 0), "starved: {case}");
        }
    }
}

#[test]
fn a_change_ends_waits_and_debt_only_for_the_clients_that_it_concerns() {
    let more: &[_] = &[(ProducerByteRate, 1e9)];
    for (entity, values) in [("user", &[][..]), ("user", more), ("user=alice", more)] {
        let (quotas, _) = start("user", ProducerByteRate, 1.0);
        let (first, second) = (alice(&quotas), alice(&quotas));
        assert!(produces_now(&first, 1_000_000));
        let (mut muted, mut queued) = (pin!(first.unmuted()), pin!(second.admit(Some(1))));
        quotas.set("user=bob", more);
        quotas.set("user", &[(ProducerByteRate, 1.0), (ConsumerByteRate, 5.0)]);
        assert!(poll(muted.as_mut()).is_pending() && poll(queued.as_mut()).is_pending());
        assert_eq!(first.throttle_time_ms(), 11_000);
        quotas.set(entity, values);
        assert!(poll(muted).is_ready() && poll(queued).is_ready());
        assert_eq!(first.throttle_time_ms(), 0);
    }
}

#[test]
fn small_requests_are_throttled_in_few_pauses() {
    let (quotas, clock) = start("user", ProducerByteRate, 1e6);
    let meter = alice(&quotas);
    while produces_now(&meter, 1000) {}
    assert_eq!(meter.throttle_time_ms(), 200);
    clock.advance_ms(200);
    assert!((0..198).all(|_| produces_now(&meter, 1000) && meter.throttle_time_ms() == 0));
}

#[test]
fn request_time_is_limited_across_connections() {
    let (quotas, clock) = &start("user", RequestPercentage, 10.0);
    let busy_ms = &Cell::new(0);
    let clients = (0..10).map(|_| async move {
        let meter = alice(quotas);
        loop {
            meter.admit(None).await;
            timed(Some(&meter), || clock.advance_ms(2));
            busy_ms.set(busy_ms.get() + 2);
        }
    });
    run(clock, 30, clients);
    assert!((2900..=3200).contains(&busy_ms.get()), "{busy_ms:?}");
}

#[test]
fn the_smallest_request_quota_delays_a_request_by_one_second() {
    let (quotas, clock) = start("user", RequestPercentage, f64::MIN_POSITIVE);
    let (first, second) = (alice(&quotas), alice(&quotas));
    timed(Some(&first), || clock.advance_ms(5000));
    assert_eq!(first.throttle_time_ms(), 1000);
    let mut next = pin!(second.admit(None));
    assert!(poll(next.as_mut()).is_pending());
    clock.advance_ms(1000);
    assert!(poll(next).is_ready());
}

#[test]
fn windows_set_bursts_and_the_longest_throttle_time() {
    let windows = |count, seconds| Windows { count, size: Duration::from_secs(seconds) };
    let settings = QuotaSettings { clients: windows(2, 10), mutations: windows(5, 2) };
    let (quotas, clock) = ClientQuotas::with_manual_clock(settings);
    quotas.set("user", &[(ProducerByteRate, 1000.0), (ControllerMutationRate, 2.0)]);
    let meter = alice(&quotas);
    assert!((0..9).all(|_| produces_now(&meter, 1000) && meter.throttle_time_ms() == 0));
    assert!(produces_now(&meter, 1_000_000));
    assert_eq!(meter.throttle_time_ms(), 20_000);
    let charge = |partitions: &[u32]| {
        let reply = quotas.charge_mutations(&meter.mutation_charge(partitions.to_vec()));
        (reply.admitted, reply.throttle_ms)
    };
    assert_eq!([charge(&[20]), charge(&[6, 1]), charge(&[1])], [(1, 0), (1, 3000), (0, 3000)]);
    clock.advance_ms(3000);
    assert_eq!(charge(&[1]), (1, 500));
}

#[test]
fn connections_over_the_rate_wait_up_to_a_second_and_are_then_refused() {
    let (quotas, clock) = start("ip", ConnectionCreationRate, 2.0);
    quotas.set("ip=127.0.0.3", &[(ConnectionCreationRate, 5.0)]);
    let open = |address: &str| Box::pin(quotas.admit_connection(address.parse().unwrap()));
    let mut waiting = Vec::from(["127.0.0.1"; 5].map(open));
    waiting.retain_mut(|it| poll(it.as_mut()) != Poll::Ready(Ok(())));
    for address in ["::ffff:127.0.0.3"; 5].into_iter().chain(["127.0.0.2"]) {
        assert_eq!(open(address).now_or_never(), Some(Ok(())));
    }
    clock.advance_ms(1000);
    let results: Vec<_> = waiting.into_iter().filter_map(FutureExt::now_or_never).collect();
    assert_eq!(results, [Ok(()), Ok(()), Err("connection_creation_rate=2".to_owned())]);
}

#[test]
fn invented_client_ids_neither_grow_the_state_nor_clear_debt() {
    let (quotas, clock) = start("client-id", ProducerByteRate, 10.0);
    let produces = |id: &str, bytes| produces_now(&connect(&quotas, "bob", id).unwrap(), bytes);
    let buckets = || quotas.state.lock().buckets.all.len();
    assert!(produces("debtor", 10_000));
    let admitted = (0..2 * BUCKETS_MAX).filter(|id| produces(&id.to_string(), 20)).count();
    assert_eq!((admitted, buckets()), (BUCKETS_MAX, BUCKETS_MAX + 1));
    clock.advance_ms(5000);
    assert!(produces("new", 1) && !produces("debtor", 1));
    assert_eq!(buckets(), 2);
}
