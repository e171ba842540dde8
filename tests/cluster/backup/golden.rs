//! Tests that this build restores `tests/golden/backup-1`, which holds every part of backup format
//! 1.

use std::os::unix::fs::symlink;
use std::path::Path;

use kontiki_protocol::protocol::kafka::OffsetFetchRequest;
use serde_json::{Value, json};

use super::site::{AUTHORIZER, Server, Site, records};
use crate::harness::kafka::call;

fn manifest(path: &Path) -> Value {
    let text = std::fs::read_to_string(path).expect("a valid manifest");
    serde_json::from_str(text.split_once('\n').expect("a valid manifest").1)
        .expect("a valid manifest")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_golden_backup_restores() {
    let (site, target) = (Site::new(), Server::start(&AUTHORIZER).await);
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-1");
    symlink(&golden, site.path("golden")).unwrap();
    assert_eq!(site.run("", "backup verify golden", 0).0["intact"], json!([1, 2]));
    let plan = site.ok(&target, "restore golden --dry-run --config retention.ms=1 --accept-loss");
    assert!(plan["warnings"].to_string().contains("older than retention.ms"), "{plan}");
    let report = site.ok(&target, "restore golden");
    assert!(
        report["warnings"][0].as_str().unwrap().ends_with("`kontiki user create`: alice"),
        "{report}"
    );

    // Aborted at 2, rolled back at 4, open at 6.
    assert_eq!(target.read("orders", 0).await, (0, 9, records(&[(0, "committed"), (7, "plain")])));
    assert_eq!(target.read("orders", 1).await, (2, 2, Vec::new()));
    assert_eq!(target.read("state", 0).await, (0, 2, records(&[(0, "one"), (1, "two")])));
    let fetch =
        OffsetFetchRequest { group_id: "billing".into(), topics: None, ..Default::default() };
    let fetched = call(&target.address, 7, &fetch);
    let offset = &fetched.topics[0].partitions[0];
    assert_eq!((offset.committed_offset, offset.metadata.as_deref()), (1, Some("note")));

    // Whatever else was restored shows in a backup of the new cluster.
    site.ok(&target, "backup create again");
    let (mut old, new) =
        (manifest(&golden.join("manifest-2")), manifest(&site.path("again/manifest-1")));
    old["settings"]["users"] = json!([]);
    for part in ["cluster_configs", "broker_configs", "acls", "quotas"] {
        assert!(old["settings"][part].to_string().len() > 2, "{part} is empty");
    }
    for part in
        ["/settings", "/groups", "/topics/0/configs", "/topics/1/configs", "/topics/1/retention"]
    {
        assert_eq!(new.pointer(part).unwrap(), old.pointer(part).unwrap(), "{part}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_that_may_not_create_the_acls_is_refused_before_any_write() {
    let target = Server::start(&[AUTHORIZER[0], ("allow.everyone.if.no.acl.found", "true")]).await;
    let site = Site::new();
    symlink(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-1"),
        site.path("golden"),
    )
    .unwrap();
    site.ok(
        &target,
        "acl add --user ANONYMOUS --operation describe,describe-configs,alter-configs --cluster",
    );
    site.refused(&target, "restore golden", "pass --skip acls");
    assert!(target.topics().await.is_empty());
}
