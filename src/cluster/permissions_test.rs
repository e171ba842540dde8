//! Tests that each cluster-wide operation checks its permission before it contacts a broker.

use super::groups::{ResetRequest, ResetTarget};
use super::links::create::NewLink;
use super::links::cut_over::CutOverRequest;
use super::moves::{MoveRequest, MoveScope};
use super::quorum::QuorumChange;
use super::recovery::RecoveryRequest;
use super::topics::CreateRequest;
use super::trim::TrimRequest;
use super::*;
use crate::client::{Client, NewTopic, StartAt};
use crate::service::Authorizer;
use crate::types::{ConfigResource, NodeId};

/// Denies one operation, on every resource.
#[derive(Debug)]
struct Deny(AclOperation);

impl Authorizer for Deny {
    fn allows(&self, _: &RequestContext, operation: AclOperation, _: Resource<'_>) -> bool {
        operation != self.0
    }
}

fn without(operation: AclOperation) -> ClusterService {
    let policy = Policy { authorizer: Some(Arc::new(Deny(operation))), ..Policy::default() };
    ClusterService { source: Source::Remote(Client::of_nobody().admin()), policy }
}

/// Asserts that `operation` fails with `{on}_AUTHORIZATION_FAILED`. The `Send` bound also checks
/// that an HTTP route can run it.
async fn denied<T: std::fmt::Debug>(on: &str, operation: impl Future<Output = Result<T>> + Send) {
    let code = operation.await.unwrap_err().code().unwrap();
    assert_eq!(code.name(), format!("{on}_AUTHORIZATION_FAILED"));
}

#[tokio::test]
async fn reads_need_their_permission() {
    let (service, context) = (without(AclOperation::Describe), &RequestContext::for_test());
    denied("CLUSTER", service.health(context)).await;
    denied("CLUSTER", service.list_brokers(context)).await;
    denied("CLUSTER", service.describe_quorum(context)).await;
    denied("CLUSTER", service.upgrade_status(context)).await;
    denied("CLUSTER", service.describe_tiers(context, None)).await;
    denied("CLUSTER", service.move_progress(context, false, |_, _| ())).await;
    let request = RecoveryRequest { topic: "t".into(), partition: 0, leader: None, dry_run: true };
    denied("CLUSTER", service.plan_recovery(context, request)).await;
    denied("TOPIC", service.describe_topic(context, "t")).await;
    denied("TOPIC", service.explain_partition(context, "t", 0)).await;
    denied("GROUP", service.describe_group(context, "g")).await;
    denied("TRANSACTIONAL_ID", service.describe_transaction(context, "x")).await;
    denied("TOPIC", without(AclOperation::Read).compare_replicas(context, "t", None, drop)).await;
    let service = without(AclOperation::DescribeConfigs);
    denied("CLUSTER", service.describe_configs(context, ConfigResource::Cluster)).await;
}

#[tokio::test]
async fn changes_need_their_permission_even_in_a_dry_run() {
    let (service, context) = (without(AclOperation::Alter), &RequestContext::for_test());
    denied("CLUSTER", service.check_tiers(context, None, false)).await;
    denied("CLUSTER", service.repair_tiers(context, "t", false)).await;
    denied(
        "CLUSTER",
        service.change_tiers(context, crate::controller::tier::ChangeTiers::ForgetBucket),
    )
    .await;
    let (dry_run, to) = (true, StartAt::Latest);
    let scope = MoveScope::Broker { from: NodeId(1), to: NodeId(2), topic: None };
    let request = MoveRequest { scope, throttle: None, dry_run };
    denied("CLUSTER", service.move_partitions(context, request)).await;
    denied("CLUSTER", service.cancel_move(context, "t", 0)).await;
    denied("CLUSTER", service.elect_preferred_leaders(context, None)).await;
    denied("CLUSTER", service.change_quorum(context, QuorumChange::AddVoter(NodeId(1)))).await;
    denied("CLUSTER", service.finalize_upgrade(context, None, dry_run)).await;
    denied("TOPIC", service.add_partitions(context, "t", 2, dry_run)).await;

    let service = without(AclOperation::Delete);
    let request = TrimRequest { topic: "t".into(), partitions: vec![], to, at_most: None, dry_run };
    denied("TOPIC", service.trim(context, request)).await;
    denied("GROUP", service.delete_groups(context, vec!["g".into()], dry_run)).await;

    let request = CreateRequest { topic: NewTopic::new("t"), if_not_exists: true, dry_run };
    denied("TOPIC", without(AclOperation::Create).create_topic(context, request)).await;
    let (topics, to) = (vec!["t".into()], ResetTarget::Position(to));
    let request = ResetRequest { group: "g".into(), topics, partitions: vec![], to, dry_run };
    denied("GROUP", without(AclOperation::Read).reset_offsets(context, request)).await;
    denied("TRANSACTIONAL_ID", without(AclOperation::Write).abort_transaction(context, "x")).await;
    let (service, topic) = (without(AclOperation::AlterConfigs), ConfigResource::Topic("t".into()));
    denied(
        "TOPIC",
        service.alter_configs(
            context,
            topic,
            vec![],
            crate::service::review::Intent::of(dry_run, true),
        ),
    )
    .await;
}

#[tokio::test]
async fn links_need_their_permission() {
    let (service, context) = (without(AclOperation::Describe), &RequestContext::for_test());
    denied("CLUSTER", service.list_links(context)).await;
    denied("CLUSTER", service.describe_link(context, "l")).await;

    let (service, dry_run) = (without(AclOperation::Alter), true);
    let (name, settings, reverses) = ("l".to_owned(), Default::default(), Default::default());
    let new = NewLink { name, settings, reverses, on_divergence: Default::default() };
    denied("CLUSTER", service.create_link(context, new, dry_run)).await;
    denied("CLUSTER", service.alter_link(context, "l", Default::default(), dry_run)).await;
    denied("CLUSTER", service.pause_link(context, "l", (vec![], true), dry_run)).await;
    denied("CLUSTER", service.resync_mirrors(context, "l", (vec!["t".into()], true), dry_run))
        .await;
    denied("CLUSTER", service.resync_group(context, "l", ("g", &[]), dry_run)).await;
    denied("CLUSTER", service.unfence_source(context, "l", &[], dry_run)).await;
    denied("CLUSTER", service.delete_link(context, "l", dry_run)).await;
    let request = CutOverRequest { link: "l".into(), dry_run, ..Default::default() };
    denied("CLUSTER", service.promote_link(context, &request, &|_| ())).await;
    denied("CLUSTER", service.fail_over_link(context, &request)).await;
    denied("CLUSTER", service.roll_back_link(context, &request, &|_| ())).await;
}
