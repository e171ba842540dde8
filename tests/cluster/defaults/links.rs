//! Tests that a link gives no access that neither cluster gave, and leaves no writable source behind.

use serde_json::json;

use crate::harness::request;
use crate::link::site::{AUTHORIZER, OFTEN, Server, assert_names, becomes};

async fn pair() -> (Server, Server) {
    let (source, target) = Server::pair(&AUTHORIZER).await;
    source.ok("topic create orders");
    source.ok("topic create payments");
    (source, target)
}

/// Creates the link `l`, and waits for a pass that has copied the ACLs. Returns the warnings of the creation.
fn link(source: &Server, target: &Server, flags: &str) -> String {
    let plan = target.ok(&format!("link create l --source {} {flags} {OFTEN}", source.address));
    sync(target);
    plan["warnings"].to_string()
}

/// Has the link copy its ACLs now. Returns what a promotion would report.
fn sync(target: &Server) -> String {
    let mut command = target.command("link promote l --producers-stopped --dry-run --output json");
    String::from_utf8(command.output().unwrap().stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn broad_acls_are_narrowed_to_what_the_link_mirrors() {
    let (source, target) = pair().await;
    target.ok("topic create hr.salaries");
    source.commit("billing", "orders", 0).await;
    source.ok("acl add --user bob --operation read --topic * --group *");
    source.ok("acl add --user bob --operation write --transactional-id *");
    source.ok("acl add --user ann --operation read --topic-prefix hr. --topic hr.salaries");
    source.ok("acl add --deny --user eve --operation read --topic-prefix ord");
    assert_names(&link(&source, &target, "--topic orders"), &["narrowed", "User:bob"]);
    assert_eq!(target.acls(), ["Allow bob billing", "Allow bob orders", "Deny eve orders"]);

    // No pattern opens a topic that this cluster has of its own.
    target.ok("link alter l --topic *");
    sync(&target);
    let narrow = [
        "Allow bob billing",
        "Allow bob orders",
        "Allow bob payments",
        "Deny eve ord",
        "Deny eve orders",
    ];
    assert_eq!(target.acls(), narrow);

    source.ok("acl remove --user bob --operation read --topic * --group * --yes");
    sync(&target);
    assert_eq!(target.acls(), ["Deny eve ord", "Deny eve orders"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_asks_for_broad_acls_and_is_told_when_they_cover_its_own_topics() {
    let (source, target) = pair().await;
    source.ok("acl add --user bob --operation read --topic * --group *");
    link(&source, &target, "--topic * --group *");
    assert_eq!(target.acls(), ["Allow bob *", "Allow bob *"]);
    target.ok("topic create own");
    assert_names(&sync(&target), &["also cover what the link does not mirror", "User:bob"]);
    target.ok("acl remove --user bob --operation read --topic * --yes");
    assert!(!sync(&target).contains("also cover"));
    assert_eq!(target.acls(), ["Allow bob *", "Allow bob orders", "Allow bob payments"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_allow_waits_for_the_members_of_a_deny() {
    let (source, target) = pair().await;
    source.ok("role create interns --member User:ian --member User:ida");
    source.ok("acl add --principal User:* --operation read --topic orders --topic payments");
    source.ok("acl add --deny --principal Role:interns --operation read --topic orders");
    assert_names(
        &link(&source, &target, "--topic orders --topic payments"),
        &["Role:interns", "role.sync.enable"],
    );
    let allows_orders = || target.acls().contains(&"Allow * orders".to_owned());
    assert!(!allows_orders() && target.acls().contains(&"Allow * payments".to_owned()));
    target.refused("link promote l --timeout 5", &["nothing was promoted", "Role:interns"]);

    target.ok("role create interns --member User:ian --yes");
    sync(&target);
    assert!(!allows_orders());
    target.ok("role add-member interns User:ida");
    sync(&target);
    assert!(allows_orders());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_without_an_authorizer_mirrors_guarded_topics_only_on_request() {
    let (mut source, target) = (Server::prepare(&AUTHORIZER), Server::start().await);
    source.launch().await;
    source.ok("topic create orders");
    source.ok("acl add --user bob --operation read --topic orders");
    let create = format!("link create l --source {}", source.address);
    target.refused(&create, &["no authorizer", "acl.sync.enable=false"]);
    assert!(target.topics().await.is_empty());
    target.ok(&format!("{create} --config acl.sync.enable=false"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_fences_its_source_and_a_refused_one_does_not() {
    let (source, target) = pair().await;
    let open = source.begin("open", "payments", "a").await;
    source.ok("acl add --user app --operation write --topic-prefix pay");
    target.link("l", &source.address);
    target.refused("link promote l --topic payments --timeout 5", &["a transaction is open"]);
    assert_eq!(source.acls(), ["Allow app pay"]);
    drop(open);
    target.ok("link promote l --topic orders");
    assert_eq!(source.acls(), ["Allow app pay", "Deny * orders"]);
    let lift = "acl remove --deny --principal User:* --operation write --topic orders";
    assert_names(&source.run(lift, 2).1, &["fence", "--yes"]);
    source.ok(&format!("{lift} --yes"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fence_does_not_count_where_only_super_users_can_have_written() {
    let (source, target) = pair().await;
    source.write("orders", "a").await;
    target.link("l", &source.address);
    for flags in ["", " --dry-run"] {
        target.refused(
            &format!("link promote l{flags}"),
            &["orders", "super users", "--producers-stopped"],
        );
    }
    assert_eq!(source.acls(), [""; 0]);
    target.ok("link promote l --fence-source");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_opens_no_group_or_transactional_id_that_this_cluster_has_given_to_others() {
    let (source, target) = pair().await;
    source.commit("hr.report", "orders", 0).await;
    source.commit("billing", "orders", 0).await;
    source.ok("acl add --user bob --operation read --group *");
    source.ok(
        "acl add --user bob --operation write --transactional-id payroll --transactional-id shop",
    );
    target.ok("acl add --user hr --operation read --group-prefix hr.");
    target.ok("acl add --user hr --operation write --transactional-id payroll");
    assert_names(&link(&source, &target, "--topic * --group *"), &["hr.report, payroll"]);
    assert_eq!(
        target.acls(),
        ["Allow bob billing", "Allow bob shop", "Allow hr hr.", "Allow hr payroll"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deny_comes_with_its_members_and_covers_a_broad_allow() {
    let (source, target) = pair().await;
    target.ok("topic create own");
    source.ok("role create interns --member User:ian");
    source.ok("acl add --principal User:* --operation read --topic-prefix ord");
    source.ok("acl add --deny --principal Role:interns --operation read --topic *");
    link(&source, &target, "--topic ord* --config role.sync.enable=true");
    let copied = ["Allow * ord", "Deny Role:interns ord", "Deny Role:interns orders"];
    becomes("the copies", copied.map(str::to_owned).to_vec(), async || target.acls()).await;
    assert_eq!(target.ok("role list")[0]["members"], json!(["User:ian"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_cannot_be_fenced_is_promoted_only_on_the_callers_word() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create orders");
    target.link("l", &source.address);
    target.refused("link promote l", &["no authorizer", "--producers-stopped"]);
    let promote =
        |body| request(target.admin_port, "POST", "/v1/links/l/promote", Some(&body)).unwrap();
    assert_names(&promote(json!({})).body, &["producers_stopped"]);
    assert_eq!(target.mirror("l", "orders")["state"], "ACTIVE");
    assert_eq!(promote(json!({ "producers_stopped": true })).status, 200);
}
