//! Tests the format level as `kafka-features`, `kontiki cluster upgrade` and `kontiki --version`
//! see it.

use kontiki_control::metadata::FORMAT_LEVEL_MAX;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{FeatureUpdate, UpdateFeaturesRequest};
use serde_json::json;

use crate::harness::{Cluster, eventually, kontiki};
use crate::kafka;
use crate::node::GoldenNode;
use crate::release::Release::New;

const FEATURE: &str = "kontiki.format.version";
const UPGRADE: i8 = 1;
const DOWNGRADE: i8 = 2;

fn finalized_level(address: &str) -> i16 {
    let features = kafka::call(address, 4, &kafka::api_versions()).finalized_features;
    features.iter().find(|it| it.name.as_str() == FEATURE).expect("listed").max_version_level
}

fn update(address: &str, updates: &[(&'static str, i16, i8)], validate_only: bool) -> ErrorCode {
    let updates = updates.iter().map(|&(name, max_version_level, upgrade_type)| FeatureUpdate {
        feature: name.into(),
        max_version_level,
        upgrade_type,
        ..Default::default()
    });
    let request = UpdateFeaturesRequest {
        feature_updates: updates.collect(),
        validate_only,
        ..Default::default()
    };
    let response = kafka::call(address, 1, &request);
    assert_eq!(response.results[0].error_code, response.error_code);
    ErrorCode::from_code(response.error_code)
}

#[test]
fn the_version_line_has_the_number_second_and_then_the_newest_level() {
    let output = kontiki().arg("--version").output().expect("the binary starts");
    let version = env!("CARGO_PKG_VERSION");
    let expected = format!("kontiki {version} (format level {FORMAT_LEVEL_MAX})\n");
    assert!(output.status.success(), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn update_features_finalizes_only_on_a_valid_upgrade() {
    let mut golden = GoldenNode::of("level-1");
    golden.start().await;
    let address = &golden.address;
    let (upgrade, invalid) = ((FEATURE, 9, UPGRADE), ErrorCode::InvalidUpdateVersion);

    assert_eq!(update(address, &[upgrade], true), ErrorCode::None);
    assert_eq!(update(address, &[upgrade, ("no.such", 1, UPGRADE)], false), invalid);
    assert_eq!(update(address, &[upgrade, upgrade], false), ErrorCode::InvalidRequest);
    for (level, upgrade_type) in
        [(9, DOWNGRADE), (0, DOWNGRADE), (FORMAT_LEVEL_MAX + 1, UPGRADE), (9, 0)]
    {
        assert_eq!(update(address, &[(FEATURE, level, upgrade_type)], false), invalid);
    }
    assert_eq!(finalized_level(address), 8);

    assert_eq!(update(address, &[upgrade], false), ErrorCode::None);
    assert_eq!(update(address, &[(FEATURE, 8, DOWNGRADE)], false), invalid);
    eventually("ApiVersions reports level 9", || async {
        let level = finalized_level(address);
        if level == 9 { Ok(()) } else { Err(level.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_has_nothing_to_finalize() {
    let mut cluster = Cluster::start().await;
    cluster.stop(3).await;
    let address = &cluster.bootstrap()[0];
    let running =
        |id: i32| json!({ "node_id": id, "min_level": 8, "max_level": 9, "state": "up to date" });
    let stopped =
        json!({ "node_id": 3, "min_level": null, "max_level": null, "state": "unreachable" });
    let expected = json!({
        "level": 9,
        "newest_level": 9,
        "can_finalize": false,
        "blocked_by": null,
        "nodes": [running(1), running(2), stopped],
    });
    assert_eq!(New.json(address, "cluster upgrade status"), expected);
    assert_eq!(
        New.run(address, "cluster upgrade finalize"),
        "format level 9 is already finalized\n"
    );
    cluster.finish();
}
