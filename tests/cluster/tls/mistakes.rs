//! Tests operator mistakes in a secured cluster: a missing authorizer, a user with the nodes' name, a wrong host or
//! password.

use std::fs;

use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use super::node_logins::{SCRAM, SEPARATE, jaas, with_sasl};
use super::site::{COMBINED, Port, Site, TOPIC};
use crate::harness::{eventually, kontiki, request};

const CLASS: &str = "authorizer.class.name";

fn run_at(site: &Site, address: &str, file: &str, line: &str) -> Result<String, String> {
    let mut command = kontiki();
    command.current_dir(site.path("")).args(line.split(' '));
    let output =
        command.args(["--bootstrap", address, "--command-config", file]).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    output.status.success().then_some(text).ok_or_else(|| format!("{output:?}"))
}

fn run(site: &Site, line: &str) -> Result<String, String> {
    run_at(site, &site.address(1, Port::External), "client.properties", line)
}

fn http(site: &Site, id: usize, method: &str, path: &str) -> Result<(u16, String), String> {
    let port = site.address(id, Port::Admin).rsplit(':').next().and_then(|it| it.parse().ok());
    request(port.expect("host:port"), method, path, None).map(|it| (it.status, it.body))
}

async fn assert_start_is_refused(site: &mut Site, id: usize) {
    site.write(&format!("{id}.log"), "");
    site.nodes[id].start();
    eventually("the node exits", || {
        for (method, path) in [("DELETE", &*format!("/v1/topics/{TOPIC}")), ("GET", "/readyz")] {
            let answer = http(site, id, method, path);
            assert!(!matches!(answer, Ok((200..300, _))), "{path}: {answer:?}");
        }
        std::future::ready(if site.nodes[id].is_running() { Err(String::new()) } else { Ok(()) })
    })
    .await;
    let exit = site.nodes[id].exit().await;
    assert!(!exit.status.success());
    assert!(exit.log.lines().any(|it| it.contains("cannot start") && it.contains(CLASS)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_an_authorizer_does_not_start_in_a_cluster_with_acls() {
    let mut site = with_sasl(&SEPARATE, ["SASL_PLAINTEXT"; 2], "PLAIN");
    site.nodes[1].set("admin.anonymous", "");
    site.nodes[1].set(CLASS, "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    site.nodes[1].set("super.users", "User:CN=client,O=test");
    site.start().await;
    let groups = "broker 1; brokers 2,3 without an authorizer";
    eventually("the status warns", || async {
        let text = run(&site, "cluster status")?;
        (text.starts_with("healthy\n") && text.contains(groups)).then_some(()).ok_or(text)
    })
    .await;
    site.serves(0, "/v1/health", groups).await;

    // Node 2 is running when the first ACL appears, and node 3 misses it.
    site.nodes[3].stop().await;
    let grant = "acl add --user app --operation read --topic t";
    eventually("broker 1 takes the ACL", || async { run(&site, grant) }).await;
    assert_start_is_refused(&mut site, 3).await;
    site.serves(2, "/readyz", "").await;
    site.nodes[2].stop().await;
    assert_start_is_refused(&mut site, 2).await;
    fs::remove_dir_all(site.path("2")).unwrap();
    assert_start_is_refused(&mut site, 2).await;

    for restarts in [false, true] {
        if restarts {
            site.nodes[0].stop().await;
            site.nodes[0].start();
        }
        site.serves(0, "/readyz", "").await;
        let (status, body) = http(&site, 0, "DELETE", &format!("/v1/topics/{TOPIC}")).unwrap();
        assert!(status == 403 && body.contains(CLASS), "{status} {body}");
    }
    site.nodes[3].set("allow.unenforced.acls", "true");
    site.nodes[3].start();
    site.serves(3, "/readyz", "").await;
    site.serves(3, "/v1/topics", TOPIC).await;
}

/// Starts a proxy to `target` that begins each connection with the preamble by which a node claims to act for a user,
/// here `caller`. Returns the proxy's address.
async fn with_preamble(target: String, caller: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let text = format!("127.0.0.1 User:{caller}");
    let size = u32::try_from(text.len()).expect("short").to_be_bytes();
    let preamble = [&b"\xffFWD"[..], &size, text.as_bytes()].concat();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(&target).await.expect("the node listens");
            server.write_all(&preamble).await.expect("sent");
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_user_acts_for_others_only_with_the_nodes_password() {
    let mut site = with_sasl(&SEPARATE[..2], ["SASL_PLAINTEXT"; 2], SCRAM);
    let audit = site.path("audit.log");
    site.nodes[1].set("audit.log.file", audit.to_str().unwrap());
    site.start().await;
    for (caller, password, outcome) in
        [("ann", "other-secret", "failure"), ("ben", "node-secret", "success")]
    {
        site.write("password", password);
        run(&site, "user create node --password-file password").unwrap();
        let login = jaas(SCRAM, &format!("username=\"node\" password={password:?}"));
        let file = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={SCRAM}\nsasl.jaas.config={login}"
        );
        let address = with_preamble(site.address(1, Port::Internal), caller).await;
        run_at(&site, &address, &site.write("node.properties", &file), "topic list").unwrap();
        let event = eventually("the claim is audited", || async {
            let log = fs::read_to_string(&audit).unwrap_or_default();
            let event = log
                .lines()
                .find(|it| it.contains("Forwarded") && it.contains(&format!("User:{caller}")));
            event.map(str::to_owned).ok_or_else(|| log.clone())
        })
        .await;
        assert!(event.contains(outcome), "{event}");
        run(&site, "user delete node").unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_as_the_node_reveals_a_wrong_inter_broker_password() {
    let mut site = with_sasl(&[COMBINED; 3], ["SASL_PLAINTEXT"; 2], SCRAM);
    let login = jaas(SCRAM, r#"username="node" password="mistyped""#);
    site.nodes[2].set("listener.name.internal.scram-sha-512.sasl.jaas.config", &login);
    site.start().await;
    let login = login.replace("mistyped", "node-secret");
    let file = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={SCRAM}\nsasl.jaas.config={login}"
    );
    let file = site.write("node.properties", &file);
    for id in 0..3 {
        let listed = run_at(&site, &site.address(id, Port::Internal), &file, "topic list");
        assert_eq!(listed.is_err(), id == 2, "{listed:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_without_the_advertised_host_gets_a_warning() {
    const WARNING: &str = "does not name its advertised host";
    let mut site = Site::prepare(&[COMBINED], "PLAINTEXT", "PLAINTEXT");
    for (host, warns) in
        [("localhost", false), ("127.0.0.1", false), ("127.0.0.2", true), ("kafka.invalid", true)]
    {
        let settings = format!(
            "node.id=1\ndata.dir=data\nlisteners=PLAINTEXT://127.0.0.1:1,SSL://127.0.0.1:2\n\
             advertised.listeners=PLAINTEXT://127.0.0.1:1,SSL://{host}:2\nssl.keystore.location=external.pem"
        );
        let file = site.write("server.properties", &settings);
        let output =
            kontiki().current_dir(site.path("")).args(["config", "check", &file]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(format!("{output:?}").contains(WARNING), warns, "{output:?}");
    }
    let other = site.ca.sign(&super::authority::request("other", &["kafka.invalid"]));
    site.write("external.pem", &other.pem());
    site.nodes[0].start();
    site.serves(0, "/readyz", "").await;
    assert!(site.nodes[0].log().contains(&format!("EXTERNAL {WARNING} 127.0.0.1")));
}
