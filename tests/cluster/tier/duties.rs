//! Tests tiered storage when some or all brokers have lost access to the bucket.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::backups::{SCHEDULE, make_old};
use super::{Site, URL, files};
use crate::harness::eventually;

fn mount(site: &Site, id: i32, target: &Path) -> PathBuf {
    let [point, next] = [&id.to_string(), "next"].map(|it| site.bucket.with_extension(it));
    symlink(target, &next).expect("linked");
    fs::rename(&next, &point).expect("renamed");
    point
}

/// Starts a cluster in which each broker reaches the bucket through its own mount point, and broker 1 leads
/// `t`. Also returns an empty directory that stands for an unmounted bucket.
async fn mounted(settings: &[(&str, &str)]) -> (Site, PathBuf) {
    let mut site = Site::without_topic(settings).await;
    site.stop_all().await;
    for id in site.cluster.ids() {
        let point = mount(&site, id, &site.bucket);
        site.cluster.node(id).set(URL, &format!("file://{}", point.display()));
    }
    site.start_all().await;
    site.create("");
    site.lead_by("1,2,3");
    site.write(0..10).await;
    let bare = site.bucket.with_extension("bare");
    fs::create_dir(&bare).expect("created");
    (site, bare)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_without_its_store_hands_over_its_tiered_partitions_backups_and_purges() {
    let (site, bare) = mounted(&SCHEDULE).await;
    mount(&site, 1, &bare);
    site.until("another broker leads", |it| it["leader"].as_i64() > Some(1)).await;
    site.write(10..20).await;
    site.assert_has(0..20);
    site.until_backed_up().await;
    site.run("topic delete --yes t --permanent");
    site.until_no_objects().await;
    assert_eq!(files(&bare).first(), None);

    mount(&site, 1, &site.bucket);
    site.until_printed("tier describe", |it| it["backups"]["node_id"] == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_folder_of_a_running_cluster_is_not_purged_whichever_brokers_lack_it() {
    let (site, bare) = mounted(&[]).await;
    site.until_swept().await;
    site.cluster.ids().into_iter().for_each(|id| _ = mount(&site, id, &bare));
    site.until_printed("tier describe", |it| {
        (0..3).all(|index| {
            it["brokers"][index]["problem"].as_str().is_some_and(|it| it.contains("lacks"))
        })
    })
    .await;
    make_old(&site.folder());
    let purge = format!("tier purge {} --dry-run", site.folder().display());
    let (code, text) = site.attempt(&purge, "");
    assert!(code == 1 && text.contains("is running"), "{text}");

    mount(&site, 3, &site.bucket);
    eventually("the folder shows that the cluster runs", || async {
        let (_, text) = site.attempt(&purge, "");
        if text.contains("its folder was written") { Ok(()) } else { Err(text) }
    })
    .await;
}
