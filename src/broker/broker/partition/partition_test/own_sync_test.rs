//! Tests that a produce request's timeout does not apply to the leader's own fsync.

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
            let outcome = one.partition.produce(batch(&["a"]), acks, now, Admission::default());
            one.partition.on_tick(now);
            let result = match outcome {
                ProduceOutcome::Done(result) => result,
                ProduceOutcome::Wait(waiter) => answer(waiter).await,
            };
            assert!(result.is_ok(), "acks={acks}: {result:?}");
        }
    }
}
