//! Tests the console's login at an OpenID Connect provider, and the groups and prefix of OAuth tokens.

mod logins;
mod nodes;
pub(crate) mod provider;

use serde_json::{Value, json};

use self::provider::{CLIENT_ID, CLIENT_SECRET, Provider};
use crate::harness::{Cluster, kontiki, request_with};

const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const REDIRECT_URL: &str = "https://console.test/kontiki/";

/// A cluster whose console logs in at a provider. The command line is the super user `ANONYMOUS`.
struct Site {
    cluster: Cluster,
    provider: Provider,
}

impl Site {
    /// Starts three nodes, or one.
    async fn start(is_alone: bool, more: &[(&str, &str)]) -> Self {
        let provider = Provider::start();
        let usual = [
            ("authorizer.class.name", AUTHORIZER),
            ("super.users", "User:ANONYMOUS;User:oidc:root"),
            ("admin.oidc.issuer", &provider.issuer),
            ("admin.oidc.client.id", CLIENT_ID),
            ("admin.oidc.client.secret", CLIENT_SECRET),
            ("admin.oidc.redirect.urls", REDIRECT_URL),
            ("sasl.oauthbearer.groups.claim.name", "groups"),
        ];
        let mut cluster = Cluster::prepare(&[&usual[..], more].concat(), |_| Vec::new()).await;
        let ids = if is_alone { vec![1] } else { cluster.ids() };
        if is_alone {
            let voter = format!("1@127.0.0.1:{}", cluster.peer_port(1));
            cluster.node(1).set("controller.quorum.voters", &voter);
        }
        for id in ids {
            let audit = cluster.directory().join(format!("{id}.audit"));
            cluster.node(id).set("audit.log.file", &audit.display().to_string());
            cluster.node(id).variables.push(("RUST_LOG", "debug".to_owned()));
            cluster.launch(id);
        }
        cluster.ready().await;
        Self { cluster, provider }
    }

    /// Sends `request`, a method and a path, to node `id`. `login` is the `Authorization` header, if it is not empty.
    fn http(&self, id: i32, login: &str, request: &str, body: Option<&Value>) -> (u16, Value) {
        let header =
            if login.is_empty() { String::new() } else { format!("Authorization: {login}\r\n") };
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let response = request_with(self.cluster.admin_port(id), method, path, &header, body);
        response.map_or_else(|error| (0, error.into()), |it| (it.status, it.json()))
    }

    fn status(&self, id: i32, login: &str) -> u16 {
        self.http(id, login, "GET /v1/whoami", None).0
    }

    /// Begins a login on node `id` and passes the provider. Returns what the page posts next.
    fn visit(&self, id: i32, claims: &Value) -> Value {
        let (status, begun) = self.http(id, "", "POST /v1/logins/begin", Some(&json!({})));
        assert_eq!(status, 200, "{begun}");
        let (code, state) = self.provider.authorize(begun["url"].as_str().expect("a URL"), claims);
        assert_eq!(begun["state"], state);
        json!({
            "code": code,
            "state": state,
            "iss": self.provider.issuer,
            "verifier": begun["verifier"],
            "redirect_url": REDIRECT_URL,
        })
    }

    fn finish(&self, id: i32, returned: &Value) -> (u16, Value) {
        self.http(id, "", "POST /v1/logins", Some(returned))
    }

    /// Begins a login on one node and finishes it on another. Returns the `Authorization` header.
    fn log_in(&self, [first, second]: [i32; 2], claims: &Value) -> String {
        let (status, login) = self.finish(second, &self.visit(first, claims));
        assert_eq!(status, 200, "{login}");
        format!("Bearer {}", login["token"].as_str().expect("a token"))
    }

    /// Runs a command against node `id`, and returns its exit code and all of its output.
    fn run(&self, id: i32, line: &str) -> (Option<i32>, String) {
        let mut command = kontiki();
        command.args(line.split(' ')).current_dir(self.cluster.directory());
        command
            .args(["--bootstrap-server", &format!("127.0.0.1:{}", self.cluster.client_port(id))]);
        let output = command.output().expect("it runs");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.code(), text)
    }

    fn ok(&self, id: i32, line: &str) -> String {
        let (code, text) = self.run(id, line);
        assert_eq!(code, Some(0), "{line}: {text}");
        text
    }
}
