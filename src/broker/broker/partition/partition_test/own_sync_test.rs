//! Tests when a replica waits for its own fsync.

use super::*;

#[tokio::test]
async fn a_write_that_waits_for_no_follower_outlives_its_deadline() {
    for (isr, acks) in [(&[1][..], -1), (&[1, 2, 3], 1)] {
        let mut image = image(isr, 1, 0, 0);
        image.replicas.clone_from(&image.isr);
        let [one] = brokers(Durability::Fsync, &image);
        // The flusher may win a single race against the tick.
        for _ in 0..20 {
            let now = time::now();
            let outcome =
                one.partition.produce(batch(&["a"]), acks, now, Admission::default(), None);
            one.partition.on_tick(now);
            let result = match outcome {
                ProduceOutcome::Done(result) => result,
                ProduceOutcome::Wait(waiter) => answer(waiter).await,
            };
            assert!(result.is_ok(), "acks={acks}: {result:?}");
        }
    }
}

#[tokio::test]
async fn a_follower_in_page_cache_mode_reports_only_real_syncs_to_a_sync_quorum() {
    let image = image(&[1, 2, 3], 1, 0, 0);
    let [one, two] = brokers(Durability::PageCache, &image);
    let to_two = stream(&one, &two);
    *two.asked.sync_quorum.lock() = Some(SyncQuorum::new(image.isr.clone(), 1));
    two.partition.on_sync_quorum();
    let _waiter = one.wait(&["a", "b"]);
    to_two.catch_up();
    let reported = two.next_subscription().durable_offset;
    assert!(reported <= two.partition.log().flushed_offset());
    until("it syncs", || two.next_subscription().durable_offset == 2).await;
    assert_eq!(two.partition.log().flushed_offset(), 2);
}
