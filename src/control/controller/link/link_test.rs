//! Tests of the life cycle of a cluster link in the controller.

use std::collections::BTreeMap;

use super::*;
use crate::codec::testing::Golden;
use crate::controller::bridge_8::{read_call, read_reply, write_call, write_reply};
use crate::controller::envelope::Request;
use crate::controller::test_support::{CLUSTER, World};
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest};
use crate::metadata::link::{AddedOptions, CutOver, Intent, SourceAccess, Start};
use crate::metadata::security::{
    AclBinding, AclOperation, AclPermission, PatternType, ResourceType, SecurityRecord,
};
use crate::metadata::test_support::{apply, uuid};
use crate::protocol::envelope::{Form, Message, Sealed};
use crate::types::{LeaderEpoch, NodeId, TopicIdPartition};

const SOURCE: &str = "source";

fn send<R: Request>(world: &mut World, request: &R) -> Result<R::Reply, Refusal> {
    R::read_reply(&world.call(request.to_request())?)
}

fn change(world: &mut World, change: LinkChange) -> Result<(), Refusal> {
    send(world, &ChangeLink::new("l", change, false))
}

fn create(source_cluster_id: String) -> LinkChange {
    let bootstrap = vec!["127.0.0.1:1".parse().unwrap()];
    let access = SourceAccess { bootstrap, ..SourceAccess::default() };
    let (options, pending) = (LinkOptions::default(), BTreeMap::new());
    LinkChange::Create { access, source_cluster_id, options, pending }
}

/// Sends `SyncTopics` for a source topic `t` with these leader epochs and configs. A new mirror gets the id `uuid(id)`.
fn sync(
    world: &mut World,
    id: u8,
    epochs: &[i32],
    configs: &[(&str, &str)],
) -> Result<(), Refusal> {
    let topic = WantedTopic {
        name: "t".to_owned(),
        source_topic_id: uuid(99),
        new_topic_id: uuid(id),
        leader_epochs: epochs.iter().copied().map(LeaderEpoch).collect(),
        configs: configs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
    };
    let (link, source_cluster_id) = ("l".to_owned(), SOURCE.to_owned());
    send(world, &SyncTopics { link, source_cluster_id, topics: vec![topic] })?.remove(0)
}

fn mirroring() -> World {
    let mut world = World::new(3);
    change(&mut world, create(SOURCE.to_owned())).unwrap();
    sync(&mut world, 1, &[50], &[("retention.ms", "7")]).unwrap();
    world
}

fn first() -> TopicIdPartition {
    TopicIdPartition { topic_id: uuid(1), partition: 0 }
}

fn row(world: &World) -> Mirror {
    world.image.rows::<Mirror>().get(&first()).unwrap()
}

/// Sends `row` as the new mirror state of the test partition. Returns true if the controller accepted it.
fn update(world: &mut World, epoch_lag: i32, row: &Mirror) -> bool {
    let leader_epoch = LeaderEpoch(world.partition(1, 0).leader_epoch.0 - epoch_lag);
    let update = MirrorUpdate { partition: first(), leader_epoch, row: row.clone() };
    send(world, &UpdateMirrors(vec![update])).unwrap()[0].as_ref() == Some(row)
}

fn stop() -> LinkChange {
    LinkChange::Stop { topics: Vec::new(), ends_link: true }
}

#[test]
fn a_link_needs_another_cluster_and_a_free_name() {
    let own = change(&mut World::new(3), create(uuid(CLUSTER).to_string())).unwrap_err();
    assert!(own.message.contains("is this cluster"), "{own}");
    let twice = change(&mut mirroring(), create(SOURCE.to_owned())).unwrap_err();
    assert_eq!(twice.code, ErrorCode::DuplicateResource);
}

#[test]
fn a_mirror_follows_partitions_and_configs_above_the_epochs_of_its_source() {
    let mut world = mirroring();
    sync(&mut world, 2, &[51, 3], &[("cleanup.policy", "compact")]).unwrap();
    let epochs = [0, 1].map(|it| world.partition(1, it).leader_epoch.0);
    assert_eq!(epochs, [100_050, 100_003]);
    assert_eq!(Vec::from_iter(world.image.topic_configs("t").unwrap().keys()), ["cleanup.policy"]);
}

#[test]
fn a_mirror_counts_as_compacted_after_its_source_has_turned_compaction_off() {
    let mut world = mirroring();
    for (policy, is_compacted) in [("delete", false), ("compact", true), ("delete", true)] {
        sync(&mut world, 2, &[51], &[("cleanup.policy", policy)]).unwrap();
        assert_eq!(world.image.was_ever_compacted(uuid(1)), is_compacted);
    }
}

#[test]
fn a_local_topic_of_the_same_name_is_left_alone() {
    let mut world = World::new(3);
    world.create("t", 1, &[&[1]]);
    change(&mut world, create(SOURCE.to_owned())).unwrap();
    let refusal = sync(&mut world, 2, &[0, 0], &[]).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::TopicAlreadyExists);
    assert_eq!(world.image.topic("t").unwrap().partitions.len(), 1);
}

#[test]
fn a_mirror_is_guarded_until_it_is_cut_over() {
    let mut world = mirroring();
    let allowed = |image: &MetadataImage| {
        [
            check_growth(image, "t").is_ok(),
            check_config(image, "t", "retention.ms").is_ok(),
            check_config(image, "t", "min.insync.replicas").is_ok(),
            check_deletion(image, image.topic("t").unwrap()).is_ok(),
        ]
    };
    assert_eq!(allowed(&world.image), [false, false, true, false]);
    change(&mut world, stop()).unwrap();
    assert_eq!(allowed(&world.image), [true; 4]);
    sync(&mut world, 2, &[50, 0], &[]).unwrap();
    assert_eq!(world.image.topic("t").unwrap().partitions.len(), 1, "the link has let it go");
}

#[test]
fn only_the_current_leader_changes_a_row_and_only_as_the_operator_wants() {
    let mut world = mirroring();
    let failed = Mirror { failure: Some("x".to_owned()), ..row(&world).next() };
    assert!(!update(&mut world, 1, &failed), "a deposed leader");
    assert!(!update(&mut world, 0, &failed.next()), "a skipped version");
    assert!(update(&mut world, 0, &failed));

    let cut_over = Some(CutOver {
        offset: 5,
        aborted: Vec::new(),
        own_from: Some(5),
        leader_epoch: LeaderEpoch(0),
    });
    let stopped = Mirror { cut_over, ..failed.next() };
    assert!(!update(&mut world, 0, &stopped), "no operator has asked for it");
    change(&mut world, stop()).unwrap();
    assert!(change(&mut world, LinkChange::Delete).is_err(), "the cut-over is not complete");
    assert!(!update(&mut world, 0, &failed.next()), "a late request of the copier");
    assert!(update(&mut world, 0, &stopped));

    change(&mut world, LinkChange::Delete).unwrap();
    let topic = world.image.rows::<MirrorTopic>().get(&uuid(1)).unwrap();
    assert_eq!((topic.link, topic.intent, row(&world)), (None, Intent::Stop, stopped));
}

#[test]
fn a_cut_over_is_repeated_for_another_log() {
    let cut_over =
        CutOver { offset: 5, aborted: Vec::new(), own_from: Some(5), leader_epoch: LeaderEpoch(3) };
    let fits = |end, epoch| cut_over.fits(end, Some(LeaderEpoch(epoch)));
    assert!(fits(5, 2) && fits(5, 3) && fits(9, 3) && fits(9, 4) && cut_over.fits(9, None));
    assert!(!fits(4, 2), "an unclean election has shortened it");
    assert!(!fits(9, 2), "an earlier leader had copied more");
}

#[test]
fn neither_retention_nor_compaction_changes_a_topic_that_is_rolled_back() {
    let mut world = mirroring();
    sync(&mut world, 1, &[50], &[("cleanup.policy", "compact"), ("retention.ms", "7")]).unwrap();
    let settings = |world: &World| {
        let it = world.image.topic_config("t", NodeId(1));
        let of_own = world.image.topic_configs("t").unwrap().len();
        (it.cleanup_policy.compact, it.retention_ms == 7, of_own)
    };
    assert_eq!(settings(&world), (true, false, 2));
    change(&mut world, stop()).unwrap();
    assert_eq!(settings(&world), (true, true, 2));
    let cut_over = Some(CutOver {
        offset: 5,
        aborted: Vec::new(),
        own_from: Some(5),
        leader_epoch: LeaderEpoch(0),
    });
    let stopped = Mirror { cut_over, ..row(&world).next() };
    assert!(update(&mut world, 0, &stopped));
    change(&mut world, LinkChange::RollBack { topics: Vec::new() }).unwrap();
    assert_eq!(settings(&world), (false, false, 2));
}

#[test]
fn a_resync_replaces_the_topic_once() {
    let mut world = mirroring();
    change(&mut world, LinkChange::Resync { topics: vec!["t".to_owned()] }).unwrap();
    for id in [2, 3] {
        sync(&mut world, id, &[0], &[]).unwrap();
        assert_eq!(world.image.topic("t").unwrap().topic_id, uuid(2));
    }
    assert_eq!(world.image.rows::<MirrorTopic>().get(&uuid(2)).unwrap().replaces, [uuid(1)]);
    assert_eq!(world.image.rows::<Mirror>().get(&first()), None);
}

#[test]
fn a_link_removes_only_the_acls_that_it_created() {
    let acl = |name: &str| AclBinding {
        resource_type: ResourceType::Topic,
        resource_name: name.to_owned(),
        pattern_type: PatternType::Literal,
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: AclOperation::Read,
        permission: AclPermission::Allow,
    };
    let (mut world, both) = (mirroring(), vec![acl("local"), acl("copied")]);
    apply(&mut world.image, vec![MetadataRecord::Security(SecurityRecord::Acl(acl("local")))]);
    for (added, removed, expected) in [(both.clone(), Vec::new(), 2), (Vec::new(), both, 1)] {
        send(&mut world, &SyncAcls { link: "l".to_owned(), added, removed }).unwrap();
        assert_eq!(world.image.acls().len(), expected);
    }
    assert_eq!(Vec::from_iter(world.image.acls().keys()), [acl("local")]);
}

/// Passes `request` and its reply through `form`. Returns the version that the controller received.
fn send_in(world: &mut World, form: Form, request: &ChangeLink) -> u16 {
    let call = ControllerCall::new("", request.to_request());
    let (received, form) = read_call(write_call(&call, form).into_owned());
    let ControllerRequest::Numbered(numbered) = received.request.clone() else { panic!() };
    let reply = write_reply(world.call(received.request), form);
    ChangeLink::read_reply(&read_reply(&call.request, reply).unwrap()).unwrap();
    numbered.sealed().version()
}

fn alter(added: Option<AddedOptions>) -> ChangeLink {
    let change = LinkChange::Alter { access: None, options: LinkOptions::default() };
    ChangeLink::new("l", change, false).with_options(added)
}

#[test]
fn a_change_keeps_role_sync_unless_it_has_options_and_level_8_sends_the_versions_of_0_4_0() {
    for (form, versions) in [(Form::Level8, [3, 1, 2, 3]), (Form::Current, [3; 4])] {
        let mut world = mirroring();
        let roles = AddedOptions { syncs_roles: true, ..AddedOptions::default() };
        let mut starting = alter(None);
        starting.starts.insert("u".to_owned(), Start::New);
        let steps = [
            (alter(Some(roles)), true),
            (ChangeLink::new("l", LinkChange::Pause { topics: Vec::new() }, false), true),
            (starting, true),
            (alter(Some(AddedOptions::default())), false),
        ];
        for ((request, syncs_roles), version) in steps.into_iter().zip(versions) {
            assert_eq!(send_in(&mut world, form, &request), version);
            assert_eq!(world.image.link("l").unwrap().options.added.syncs_roles, syncs_roles);
        }
        let link = world.image.link("l").unwrap();
        assert!(link.is_paused && link.pending.contains_key("u"));
    }
}

#[test]
fn an_older_version_is_answered_in_that_version() {
    let pause = ChangeLink::new("l", LinkChange::Pause { topics: Vec::new() }, false);
    let older = bridge_8::write(&Sealed::new(&pause)).unwrap();
    let reply = mirroring().call(ControllerRequest::Numbered(older.into())).unwrap();
    let ControllerReply::Numbered { reply, .. } = reply else { panic!() };
    assert_eq!((reply.number(), reply.version()), (ChangeLink::SCHEMA.number, 1));
}

#[test]
fn options_in_version_2_are_refused() {
    let ChangeLink { name, change, starts, truncates, copies, .. } = alter(None);
    let fields = (name, change, false, Some(AddedOptions::default()), starts, truncates, copies);
    let request = ControllerRequest::Numbered(Sealed::under(bridge_8::V2, &fields).into());
    assert_eq!(mirroring().refused(request), ErrorCode::UnsupportedVersion);
}

#[test]
fn the_requests_match_their_golden_bytes() {
    Golden::new("link-added-requests")
        .with_bytes_of::<bridge_8::ChangeLinkV2>("ChangeLinkV2")
        .with::<KeepLink>("KeepLink")
        .with::<SyncSettings>("SyncSettings")
        .check();
    Golden::new("link-requests")
        .with_bytes_of::<bridge_8::ChangeLinkV1>("ChangeLink")
        .with::<UpdateMirrors>("UpdateMirrors")
        .with::<<UpdateMirrors as Request>::Reply>("UpdateMirrorsReply")
        .with::<SyncTopics>("SyncTopics")
        .with::<<SyncTopics as Request>::Reply>("SyncTopicsReply")
        .with::<SyncAcls>("SyncAcls")
        .check();
}
