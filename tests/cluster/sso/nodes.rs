//! Tests a cluster whose nodes log in to each other by OAUTHBEARER while a principal prefix is set.

use std::future::ready;

use serde_json::json;

use super::provider::Provider;
use super::{AUTHORIZER, CLIENT_ID, CLIENT_SECRET, REDIRECT_URL, Site};
use crate::harness::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_tokens_have_the_prefix_and_pass_on_the_groups_of_a_console_login() {
    let provider = Provider::start();
    let [keys, tokens] = ["keys", "token"].map(|path| format!("{}/{path}", provider.issuer));
    let settings = [
        ("authorizer.class.name", AUTHORIZER),
        ("super.users", "User:ANONYMOUS"),
        ("peer.principals", "User:oidc:node-*"),
        ("peer.listener", ""),
        ("controller.listener.names", "CONTROLLER"),
        ("inter.broker.listener.name", "INTERNAL"),
        (
            "listener.security.protocol.map",
            "CLIENT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &keys),
        ("sasl.oauthbearer.token.endpoint.url", &tokens),
        ("sasl.oauthbearer.client.credentials.client.id", "nodes"),
        ("sasl.oauthbearer.client.credentials.client.secret", "secret"),
        ("sasl.oauthbearer.expected.issuer", &provider.issuer),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.type", "at+jwt"),
        ("sasl.oauthbearer.groups.claim.name", "groups"),
        ("sasl.oauthbearer.principal.prefix", "oidc:"),
        ("admin.oidc.issuer", &provider.issuer),
        ("admin.oidc.client.id", CLIENT_ID),
        ("admin.oidc.client.secret", CLIENT_SECRET),
        ("admin.oidc.redirect.urls", REDIRECT_URL),
    ];
    // The mock provider takes the scope for the subject.
    let own = |id| vec![("sasl.oauthbearer.scope".to_owned(), format!("node-{id}"))];
    let mut cluster = Cluster::prepare(&settings, own).await;
    for (id, spare) in [1, 2, 3].into_iter().zip(0..) {
        let (client, peer, internal) =
            (cluster.client_port(id), cluster.peer_port(id), cluster.spare_port(spare));
        let listeners = format!(
            "CLIENT://127.0.0.1:{client},INTERNAL://127.0.0.1:{internal},CONTROLLER://127.0.0.1:{peer}"
        );
        cluster.node(id).set("listeners", &listeners);
        cluster.launch(id);
    }
    cluster.ready().await;
    let site = Site { cluster, provider };
    site.ok(1, "topic create t");
    site.ok(1, "acl add --principal Group:readers --operation read --topic t");
    let (status, problem) = site.finish(1, &site.visit(1, &json!({ "sub": "node-9" })));
    assert!(status == 403 && problem.to_string().contains("a node"), "{problem}");
    let [reader, other] =
        ["readers", "others"].map(|it| site.log_in([1, 2], &json!({ "groups": it })));
    eventually("a member of the group reads through the brokers", || {
        let (status, page) = site.http(3, &reader, "GET /v1/topics/t/records", None);
        ready((status == 200).then_some(()).ok_or(page.to_string()))
    })
    .await;
    assert_eq!(site.http(3, &other, "GET /v1/topics/t/records", None).0, 403);
    site.cluster.finish();
}
