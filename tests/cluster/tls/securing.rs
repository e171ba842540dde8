//! Runs the steps of `docs/securing-a-cluster.md` under load, with the settings on that page.

use kontiki::client::{Client, ClientConfig, NewTopic, Security};
use kontiki_net::{Limits, Peers};
use kontiki_protocol::protocol::native::Purpose;

use super::node_logins::{SEPARATE, assert_no_node};
use super::site::{COMBINED, Port, Site};
use crate::harness::{DEADLINE, Node, eventually, kontiki};
use crate::workload::Load;

const PAGE: &str = include_str!("../../../docs/securing-a-cluster.md");

struct Operator {
    site: Site,
    roles: &'static [&'static str],
    /// The path of the administrator's `--command-config` file.
    admin: String,
}

impl Operator {
    async fn start(roles: &'static [&'static str]) -> Self {
        let site = Site::prepare(roles, "PLAINTEXT", "PLAINTEXT");
        site.stores("node", &site.ca);
        let admin = site.write(
            "plaintext.properties",
            &format!("bootstrap.servers={}", site.address(1, Port::Internal)),
        );
        let mut operator = Self { site, roles, admin };
        for id in 0..roles.len() {
            let node = &mut operator.site.nodes[id];
            let kept = [
                "node.id",
                "process.roles",
                "controller.quorum.voters",
                "admin.listener",
                "data.dir",
            ];
            let kept = kept.map(|key| (key.to_owned(), node.setting(key).to_owned()));
            *node = Node::new(kept.into(), node.log_path());
            operator.start_node(id, 0);
        }
        for id in 0..roles.len() {
            operator.site.serves(id, "/readyz", "").await;
        }
        operator
    }

    /// Returns the properties that `docs/securing-a-cluster.md` shows for `step`, with the paths and addresses of node
    /// `id` filled in.
    fn settings(&self, id: usize, step: usize) -> String {
        let block =
            PAGE.split("```properties\n").nth(step + 1).and_then(|it| it.split("```").next());
        (block.expect("one block per step"))
            .replace("/etc/kontiki/", &self.site.path("").display().to_string())
            .replace("HOST:9092", &self.site.address(id, Port::Internal))
            .replace("HOST:9093", &self.site.address(id, Port::Controller))
            .replace("HOST:9094", &self.site.address(id, Port::External))
    }

    fn start_node(&mut self, id: usize, step: usize) {
        let roles = self.roles[id];
        let is_own = |it: &str| {
            roles.contains(if it.starts_with("CONTROLLER") { "controller" } else { "broker" })
        };
        for (key, value) in self.settings(id, step).lines().filter_map(|it| it.split_once('=')) {
            let items: Vec<_> =
                value.split(',').filter(|it| key != "listeners" || is_own(it)).collect();
            self.site.nodes[id].set(key, &items.join(","));
        }
        self.site.nodes[id].start();
    }

    async fn roll(&mut self, step: usize, load: &Load) {
        for id in 0..self.roles.len() {
            assert!(self.site.nodes[id].stop().await.status.success());
            self.start_node(id, step);
            self.site.serves(id, "/readyz", "").await;
            eventually("the cluster is healthy", || async { self.run("cluster status") }).await;
            load.progress().await;
        }
    }

    fn run(&self, arguments: &str) -> Result<(), String> {
        self.run_as(&self.admin, arguments)
    }

    fn run_as(&self, file: &str, arguments: &str) -> Result<(), String> {
        let mut command = kontiki();
        command.current_dir(self.site.path("")).args(arguments.split(' '));
        let output = command.args(["--command-config", file]).output().expect("it runs");
        output.status.success().then_some(()).ok_or_else(|| format!("{output:?}"))
    }

    /// Creates a SCRAM user, and returns the path of a client properties file for it.
    fn create_user(&self, name: &str) -> String {
        self.site.write("password", "APP_PASSWORD");
        self.run(&format!("user create {name} --password-file password")).expect("created");
        self.site.write(
            &format!("{name}.properties"),
            &self.settings(1, 3).replace("\"app\"", &format!("{name:?}")),
        )
    }

    /// Runs the commands of step 5 in `docs/securing-a-cluster.md`, and checks that only `admin` can administer the
    /// cluster afterwards.
    fn take_control(&self) {
        let commands = [
            "acl add --user admin --operation all --cluster --token-owner '*' --delegation-token '*'",
            "user list",
            "acl list",
        ];
        let reset = "user set-password admin";
        assert!(PAGE.contains(&format!("{}\nkontiki {reset}\n", commands.join("\nkontiki "))));
        for command in commands {
            self.run(&command.replace('\'', "")).expect(command);
        }
        let escalation = self.run("explain access app create-tokens user:admin");
        assert!(escalation.is_err_and(|it| it.contains("denied")));
        self.site.write("password", "NEW_PASSWORD");
        let reset = format!("{reset} --password-file password");
        let denied = self.run_as("app.properties", &reset).expect_err("no administrator");
        assert!(denied.contains("CLUSTER_AUTHORIZATION_FAILED"), "{denied}");
        self.run(&reset).expect("changed");
        let file = std::fs::read_to_string(&self.admin).expect("readable");
        assert!(file.contains("ssl.truststore.type=PEM"), "Java clients assume JKS");
        self.site.write("admin.properties", &file.replace("APP_PASSWORD", "NEW_PASSWORD"));
    }

    async fn client(&self, port: Port, file: &str) -> Client {
        let config = ClientConfig::new(&[self.site.address(1, port)]).expect("an address");
        let security = Security::from_file(file).expect("valid");
        Client::connect_secured(ClientConfig { deadline: DEADLINE, ..config }, &security)
            .await
            .expect("connected")
    }
}

async fn secure(roles: &'static [&'static str]) {
    let mut operator = Operator::start(roles).await;
    let plaintext = operator.client(Port::Internal, &operator.admin).await;
    for topic in ["before", "orders"] {
        let topic = NewTopic::new(topic).partitions(3).replication_factor(3);
        plaintext.admin().create_topic(topic).await.expect("created");
    }
    let before = Load::through(plaintext, "before").await;
    operator.roll(1, &before).await;
    operator.roll(2, &before).await;
    for id in (0..roles.len()).filter(|id| roles[*id].contains("broker")) {
        let login = operator
            .settings(id, 3)
            .replace("\"app\"", "\"node\"")
            .replace("APP_PASSWORD", "NODE_PASSWORD");
        operator
            .run_as(&operator.site.write("node.properties", &login), "topic list")
            .expect("accepted");
    }

    let app = operator.client(Port::External, &operator.create_user("app")).await;
    operator.admin = operator.create_user("admin");
    let after = Load::through(app.clone(), "orders").await;
    let before = before.finish().await;
    operator.roll(4, &after).await;
    operator.roll(5, &after).await;
    operator.take_control();
    let grant = "acl add --user app --producer --consumer --topic orders --group billing";
    assert!(PAGE.contains(grant));
    operator.run(grant).expect("granted");
    operator.roll(6, &after).await;

    let admin = operator.client(Port::External, &operator.admin).await;
    for ledger in [before, after.finish().await] {
        ledger.check_complete(&admin).await;
        println!("{ledger}");
    }
    assert!(app.admin().describe_topic("before").await.is_err());
    for (id, roles) in roles.iter().enumerate() {
        assert!(std::net::TcpStream::connect(operator.site.address(id, Port::Internal)).is_err());
        let port = if *roles == "broker" { Port::External } else { Port::Controller };
        let address = operator.site.address(id, port).parse().expect("an address");
        let refused =
            Peers::of_client(Limits::DEFAULT).open_stream(&address, Purpose::Control).await;
        assert!(refused.expect_err("plaintext").to_string().contains("expects TLS"));
    }
    assert_no_node(|| operator.site.dial(Port::Controller, 2100), "requires SASL_SSL");
}

#[tokio::test(flavor = "multi_thread")]
async fn combined_nodes_are_secured_without_downtime() {
    secure(&[COMBINED; 3]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn separate_roles_are_secured_without_downtime() {
    secure(&SEPARATE).await;
}
