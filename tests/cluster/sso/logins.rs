//! Tests console logins: their rights, their end, what is refused, and outages of the provider.

use std::fs;
use std::future::ready;
use std::path::Path;

use serde_json::{Value, json};

use super::Site;
use super::provider::now_s;
use crate::harness::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn a_login_works_on_every_node_until_it_is_ended() {
    let mut site = Site::start(false, &[]).await;
    site.ok(1, "acl add --principal Group:payments --operation all --topic-prefix pay.");
    site.ok(1, "acl add --principal Group:interns --deny --operation create --topic-prefix pay.");
    // As many groups as a token may have, which no header could carry.
    let many = (1..1000).map(|it| format!("group-{it:026}")).chain(["payments".to_owned()]);
    let alice = site.log_in([1, 2], &json!({ "groups": Vec::from_iter(many) }));
    let second = site.log_in([2, 3], &json!({}));
    let bob = site.log_in([3, 1], &json!({ "sub": "bob", "groups": ["payments", "interns"] }));
    for id in 1..=3 {
        let (_, identity) = site.http(id, &alice, "GET /v1/whoami", None);
        assert_eq!(identity["principal"], "User:oidc:alice", "{identity}");
        assert_eq!(site.status(id, ""), 401);
    }
    for (login, name, status) in [
        (&alice, "other", 403),
        (&second, "pay.a", 403),
        (&bob, "pay.a", 403),
        (&alice, "pay.a", 201),
    ] {
        let answer = site.http(3, login, "POST /v1/topics", Some(&json!({ "name": name })));
        assert_eq!(answer.0, status, "{answer:?}");
    }
    assert_eq!(site.http(1, &bob, "DELETE /v1/users/oidc:alice/logins", None).0, 403);

    let (_, left) = site.http(1, &second, "DELETE /v1/logins/current", None);
    assert_eq!(
        left["provider_logout_url"],
        format!("{}/logout?client_id=console", site.provider.issuer)
    );
    for id in 1..=3 {
        assert_eq!([&second, &alice].map(|it| site.status(id, it)), [401, 200]);
    }

    // A node that misses the end of a login has it on its disk when it returns without a quorum.
    site.cluster.stop(3).await;
    assert_eq!(
        site.ok(1, "user logout oidc:alice --dry-run"),
        "would end 1 console login of user oidc:alice\n"
    );
    assert_eq!(site.ok(1, "user logout oidc:alice"), "ended 1 console login of user oidc:alice\n");
    for id in [1, 2] {
        assert_eq!([&alice, &bob].map(|it| site.status(id, it)), [401, 200]);
    }
    [1, 2].into_iter().for_each(|id| site.cluster.kill(id));
    site.cluster.launch(3);
    let answer = || Some(site.http(3, &alice, "GET /v1/whoami", None)).filter(|it| it.0 != 0);
    let (status, problem) =
        eventually("node 3 answers", || ready(answer().ok_or_else(String::new))).await;
    assert!(status == 503 && problem.to_string().contains("log in with a password"), "{problem}");
    [1, 2].into_iter().for_each(|id| site.cluster.launch(id));
    site.cluster.ready().await;
    assert_eq!([&alice, &bob].map(|it| site.status(3, it)), [401, 200]);

    // A node that has caught up needs no quorum, even if it has seen no login since its start.
    eventually("node 2 has caught up again", || {
        let count = site.cluster.node(2).log().matches("console logins loaded").count();
        ready((count == 2).then_some(()).ok_or(count.to_string()))
    })
    .await;
    [1, 3].into_iter().for_each(|id| site.cluster.kill(id));
    assert_eq!(site.status(2, &bob), 200);
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_codes_states_and_tokens_let_no_one_in_and_no_secret_is_kept() {
    let mut site = Site::start(true, &[]).await;
    let refuses = |returned: &Value, reason: &str| {
        let (status, problem) = site.finish(1, returned);
        assert!(
            status == 403 && problem.to_string().contains(reason),
            "{reason}: {status} {problem}"
        );
    };
    let (own, other) = (site.visit(1, &json!({})), site.visit(1, &json!({ "sub": "mallory" })));
    for (field, value, reason) in [
        ("state", &other["state"], "the state is not"),
        ("verifier", &other["verifier"], "the state is not"),
        ("iss", &json!("https://other.test"), "came from the issuer"),
        ("iss", &Value::Null, "lacks the iss parameter"),
        ("redirect_url", &json!("https://other.test/"), "admin.oidc.redirect.urls"),
        ("code", &json!("guessed"), "refused the code"),
        ("code", &other["code"], "refused the code"),
    ] {
        let mut changed = own.clone();
        changed[field] = value.clone();
        refuses(&changed, reason);
    }
    let token = site.finish(1, &own).1["token"].as_str().expect("a token").to_owned();
    refuses(&own, "was used before");
    fs::write(site.cluster.directory().join("password"), "of billing").unwrap();
    site.ok(1, "user create oidc:billing --password-file password");
    for (claims, reason) in [
        (json!({ "sub": "billing" }), "SCRAM user"),
        (json!({ "nonce": "of another login" }), "nonce"),
        (json!({ "aud": "another client" }), "audience"),
        (json!({ "iat": 1, "exp": now_s() - 60 }), "expired"),
        (json!({ "sub": "root" }), "super user"),
        (json!({ "hasgroups": true }), "left the groups out"),
    ] {
        refuses(&site.visit(1, &claims), reason);
    }
    site.provider.state().signing_key = 1;
    refuses(&site.visit(1, &json!({})), "no signature by a key of the provider");

    let login = format!("Bearer {token}");
    // The token has its secret, its expiry and its user in this order.
    for at in [20, 57, login.len() - 3] {
        let mut changed = login.clone();
        changed.replace_range(at..=at, if &login[at..=at] == "a" { "b" } else { "a" });
        assert_eq!(site.status(1, &changed), 401, "{at}");
    }
    assert_eq!(site.status(1, &login), 200);

    site.ok(1, "topic create t");
    let commands = ["metadata log", "export", "backup create saved", "broker config 1"];
    let shown = commands.map(|line| site.ok(1, line)).concat();
    assert!(shown.contains("console login of user \"oidc:alice\" began"), "{shown}");
    assert_eq!(site.http(1, &login, "DELETE /v1/logins/current", None).0, 200);
    site.ok(1, "user logout oidc:bob");
    site.cluster.stop(1).await;
    let audit = fs::read_to_string(site.cluster.directory().join("1.audit")).unwrap();
    let events = Vec::from_iter(audit.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()));
    for fields in [
        json!({ "mechanism": "OIDC", "outcome": "success", "principal": "User:oidc:alice" }),
        json!({ "mechanism": "OIDC", "outcome": "failure", "principal": "User:oidc:root" }),
        json!({ "operation": "Logout", "outcome": "success", "principal": "User:oidc:alice" }),
        json!({ "operation": "EndLogins", "outcome": "success" }),
    ] {
        let fits = |event: &Value| {
            fields.as_object().unwrap().iter().all(|(key, value)| event[key] == *value)
        };
        assert!(events.iter().any(fits), "{fields} is not in {audit}");
    }
    let mut secrets = site.provider.state().signatures.clone();
    secrets
        .extend(["pl4nted", &token[4..40], own["verifier"].as_str().unwrap()].map(str::to_owned));
    fs::write(site.cluster.directory().join("shown"), shown).unwrap();
    assert!(assert_absent_under(site.cluster.directory(), &secrets) > 10);
    site.cluster.finish();
}

/// Asserts that no file at or below `path` contains a secret. Returns the number of files.
fn assert_absent_under(path: &Path, secrets: &[String]) -> usize {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.map(|it| assert_absent_under(&it.expect("listed").path(), secrets)).sum();
    }
    let pattern = Vec::from_iter(secrets.iter().map(|it| regex::escape(it))).join("|");
    let (search, bytes) = (regex::bytes::Regex::new(&pattern), fs::read(path).expect("readable"));
    assert_eq!(search.expect("a pattern").find(&bytes), None, "in {}", path.display());
    1
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_of_the_provider_stops_only_new_logins_and_a_condition_names_it() {
    const PLAIN: &str =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
    let passwords = [
        ("listener.name.admin.sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.admin.plain.sasl.jaas.config", PLAIN),
    ];
    let mut site = Site::start(true, &passwords).await;
    let condition = async |site: &Site, cause: Option<&str>| {
        eventually(&format!("oidc-failing has the cause {cause:?}"), || {
            let (_, text) = site.run(1, "cluster status --output json");
            let fits =
                cause.map_or(!text.contains("oidc-failing") && text.contains("healthy"), |cause| {
                    text.contains("oidc-failing")
                        && text.contains(cause)
                        && !text.contains("pl4nted")
                });
            ready(fits.then_some(()).ok_or(text))
        })
        .await;
    };
    let (login, halfway) = (site.log_in([1, 1], &json!({})), site.visit(1, &json!({})));
    site.provider.state().is_down = true;
    assert_eq!(site.finish(1, &halfway).0, 503);
    condition(&site, Some("openid-configuration: HTTP 503")).await;
    site.cluster.stop(1).await;
    site.cluster.restart(1).await;
    let (status, problem) = site.http(1, "", "POST /v1/logins/begin", Some(&json!({})));
    assert!(status == 503 && problem.to_string().contains("identity provider"), "{problem}");
    assert_eq!([&login, "Basic YTpi"].map(|it| site.status(1, it)), [200, 200]);
    site.provider.state().is_down = false;
    condition(&site, None).await;

    site.provider.state().refuses_client = true;
    assert_eq!(site.finish(1, &site.visit(1, &json!({}))).0, 503);
    condition(&site, Some("admin.oidc.client.secret")).await;
    let halfway = site.visit(1, &json!({}));
    {
        let mut state = site.provider.state();
        (state.refuses_client, state.published_key, state.signing_key) = (false, 1, 1);
    }
    assert_eq!(site.finish(1, &halfway).0, 200, "with the provider's new key");
    condition(&site, None).await;
    assert_eq!(site.status(1, &login), 200);

    // Its groups were read under other rules.
    site.cluster.stop(1).await;
    site.cluster.node(1).set("sasl.oauthbearer.groups.claim.name", "roles");
    site.cluster.restart(1).await;
    assert_eq!(site.status(1, &login), 401);
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_ends_with_its_lifetime_and_its_row_is_removed() {
    let site = Site::start(true, &[("admin.oidc.login.lifetime.ms", "1000")]).await;
    let login = site.log_in([1, 1], &json!({}));
    eventually("the login has expired", || {
        let (status, problem) = site.http(1, &login, "GET /v1/whoami", None);
        let has_expired = status == 401 && problem.to_string().contains("has expired");
        ready(has_expired.then_some(()).ok_or(problem.to_string()))
    })
    .await;
    eventually("its row is removed", || {
        let log = site.ok(1, "metadata log");
        ready(log.contains("remove expired console logins").then_some(()).ok_or(log))
    })
    .await;
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_read_returns_no_records_after_a_logout_and_the_registry_takes_no_login() {
    let registry = crate::harness::Ports::reserve();
    let url = format!("http://127.0.0.1:{}", registry.port(0));
    let site = Site::start(true, &[("schema.registry.listeners", &url)]).await;
    site.ok(1, "topic create t");
    site.ok(1, "acl add --principal Group:payments --operation all --topic t");
    let [reader, writer] =
        ["alice", "bob"].map(|it| site.log_in([1, 1], &json!({ "sub": it, "groups": "payments" })));
    let header = format!("Authorization: {reader}\r\n");
    let refused =
        crate::harness::request_with(registry.port(0), "GET", "/subjects", &header, None).unwrap();
    assert!(
        refused.status == 401 && refused.body.contains("only at the admin port"),
        "{refused:?}"
    );

    let clients = || site.ok(1, "client list --output json");
    std::thread::scope(|scope| {
        let read =
            scope.spawn(|| site.http(1, &reader, "GET /v1/topics/t/records?wait_ms=10000", None));
        while !clients().contains("kontiki-http") && !read.is_finished() {}
        site.ok(1, "user logout oidc:alice");
        let records = json!({ "records": [{ "value": "later" }] });
        assert_eq!(site.http(1, &writer, "POST /v1/topics/t/records", Some(&records)).0, 200);
        let (status, page) = read.join().unwrap();
        assert_eq!(status, 401, "{page}");
    });
    site.cluster.finish();
}
