//! Tiering begins while the replicas differ in what they have deleted.

use super::Site;

/// The trim reaches only broker 1, which is then away during the first upload or follows it.
#[tokio::test(flavor = "multi_thread")]
async fn a_trim_that_timed_out_leaves_no_gap_after_the_tier() {
    for is_away in [false, true] {
        let mut site = Site::without_topic(&[]).await;
        site.run("topic create t --assign 0=1,2 -c min.insync.replicas=2 -c segment.ms=1");
        site.produce(0..10);
        site.produce(10..20);
        site.run("topic config t --unset segment.ms");
        site.produce(20..30);
        site.cluster.stop(2).await;
        assert_ne!(site.attempt("topic trim t --to 25 --timeout 2", "").0, 0);
        site.assert_has(25..30);
        site.cluster.stop(1).await;
        site.cluster.restart(2).await;
        site.cluster.other_leader("t", 0, &[1]).await;
        if !is_away {
            site.cluster.restart(1).await;
            site.cluster.in_sync().await;
        }
        site.run("topic config t --set remote.storage.enable=true");
        site.until("it uploads", |it| it["tiered_end_offset"].as_u64() > Some(0)).await;
        if is_away {
            site.cluster.restart(1).await;
            site.cluster.in_sync().await;
        }
        site.run("partition elect t");
        assert_eq!(site.cluster.other_leader("t", 0, &[2]).await, 1);
        site.assert_has(0..30);
        site.cluster.finish();
    }
}
