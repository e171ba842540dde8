//! Tests `kontiki dev --secure`, and `kontiki chaos` on secure clusters.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::dev::base_port;
use super::harness::{Ports, kontiki};

/// A data directory whose name needs quoting, and the `kontiki dev` that runs in it.
struct Site {
    root: tempfile::TempDir,
    data: PathBuf,
    ports: (Vec<Ports>, u16),
    dev: Option<Child>,
    banner: Vec<String>,
}

impl Site {
    fn new() -> Self {
        let root = tempfile::tempdir().expect("a directory");
        let data = root.path().join("it's $my caf\u{e9}");
        Self { root, data, ports: base_port(), dev: None, banner: Vec::new() }
    }

    fn command(&self, flags: &str) -> Command {
        let mut command = kontiki();
        command.args(["dev", "--base-port", &self.ports.1.to_string(), "--data"]).arg(&self.data);
        command.args(flags.split_whitespace());
        command
    }

    fn restart(&mut self, flags: &str) {
        self.stop();
        let dev =
            self.dev.insert(self.command(flags).stdout(Stdio::piped()).spawn().expect("it starts"));
        let lines = BufReader::new(dev.stdout.as_mut().expect("piped")).lines();
        self.banner =
            lines.map_while(Result::ok).take_while(|it| !it.starts_with("logs")).collect();
        assert!(!self.banner.is_empty(), "`kontiki dev {flags}` did not start");
    }

    fn stop(&mut self) {
        if let Some(mut dev) = self.dev.take() {
            let _ = kill_process(Pid::from_child(&dev), Signal::TERM);
            let _ = dev.wait();
        }
    }

    /// Returns the commands that the startup banner of `kontiki dev` suggests under `label`.
    fn suggested(&self, label: &str) -> Vec<&str> {
        let lines = self.banner.iter().skip_while(|it| !it.starts_with(label));
        let lines = lines.take_while(|it| it.starts_with(label) || it.starts_with(' '));
        lines.map(|line| &line["break  ".len()..]).collect()
    }

    /// Runs a shell script after the `export` lines that the startup banner suggests.
    fn shell(&self, script: &str) -> Output {
        let mut lines = self.suggested("try");
        lines.retain(|line| line.starts_with("export"));
        let binaries = Path::new(env!("CARGO_BIN_EXE_kontiki")).parent().expect("a directory");
        let mut shell = Command::new("sh");
        shell.arg("-ec").arg(format!("PATH=$BINARIES:$PATH\n{}\n{script}", lines.join("\n")));
        shell
            .env("BINARIES", binaries)
            .env("DATA", &self.data)
            .env_remove("KONTIKI_COMMAND_CONFIG");
        shell.current_dir(self.root.path()).output().expect("sh runs")
    }

    fn succeeds(&self, script: &str) -> String {
        let output = self.shell(script);
        assert!(output.status.success(), "{script}: {output:?}");
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    fn fails(&self, script: &str, expected: &str) {
        let output = self.shell(script);
        let said = String::from_utf8_lossy(&output.stderr).to_lowercase();
        assert!(!output.status.success() && said.contains(expected), "{script}: {output:?}");
    }

    fn secret(&self, name: &str) -> String {
        fs::read_to_string(self.data.join("secure").join(name)).expect(name)
    }

    fn assert_closed_and_whole(&self) {
        self.fails("KONTIKI_COMMAND_CONFIG= kontiki topic list", "ssl");
        assert_eq!(self.succeeds("kontiki consume greetings --count 1"), "hello\n");
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.stop();
    }
}

#[test]
fn the_printed_commands_work_and_secrets_stay_in_private_files() {
    let mut site = Site::new();
    site.restart("--secure");
    assert!(site.succeeds(&site.suggested("try").join("\n")).ends_with("hello\n"));
    // `cluster status` fails while a node is down.
    site.succeeds(&format!("set +e; {}", site.suggested("break")[0]));
    site.succeeds(
        r#"for verb in pause resume stop start; do kontiki dev $verb 2 --data "$DATA"; done"#,
    );
    site.assert_closed_and_whole();
    site.succeeds(r#"sed 's/password="/&x/' "$KONTIKI_COMMAND_CONFIG" >wrong"#);
    site.fails("kontiki topic list --command-config wrong", "authentication");

    for file in fs::read_dir(site.data.join("secure")).unwrap().map(Result::unwrap) {
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600, "{file:?}");
    }
    let mut public = site.succeeds(r#"kontiki dev status --output json --data "$DATA""#);
    let status: Value = serde_json::from_str(&public).unwrap();
    let password = fs::read_to_string(status["secure"]["password_file"].as_str().unwrap()).unwrap();
    public += &site.banner.concat();
    for node in status["nodes"].as_array().unwrap() {
        assert_eq!(node["state"], "running");
        public += &fs::read_to_string(site.data.join(format!("node-{}.log", node["id"]))).unwrap();
        if cfg!(target_os = "linux") {
            public += &fs::read_to_string(format!("/proc/{}/cmdline", node["pid"])).unwrap();
        }
    }
    assert!(!public.contains(password.trim()) && !public.contains("PRIVATE KEY"));
}

#[test]
fn a_plaintext_directory_keeps_its_data_and_then_stays_secure() {
    let mut site = Site::new();
    let refused = site.command("--secure --set num.partitions=many").output().unwrap();
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    site.restart("--nodes 2");
    assert!(!site.data.join("secure").exists());
    site.succeeds(&site.suggested("try").join("\n"));
    site.restart("--secure");
    site.assert_closed_and_whole();

    let lasting =
        |site: &Site| ["admin.password", "ca.pem", "node-1.pem"].map(|it| site.secret(it));
    let before = lasting(&site);
    site.restart(
        "--nodes 3 --set super.users=User:bob --set sasl.enabled.mechanisms=SCRAM-SHA-512",
    );
    site.assert_closed_and_whole();
    site.succeeds("kontiki topic create wide --replication-factor 3");
    assert_eq!(lasting(&site), before);

    site.stop();
    fs::remove_dir_all(site.data.join("secure")).unwrap();
    site.restart("");
    site.assert_closed_and_whole();
    assert_ne!(lasting(&site)[0], before[0]);
}

#[test]
fn generated_settings_cannot_be_replaced() {
    let site = Site::new();
    for key in ["authorizer.class.name", "listener.security.protocol.map", "ssl.keystore.location"]
    {
        let output = site.command(&format!("--secure --set {key}=")).output().unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&output.stderr).contains(key), "{output:?}");
        assert!(!site.data.exists());
    }
}

fn assert_clean(report: &str, faults: usize) {
    let report: Value = serde_json::from_str(report).expect("JSON");
    assert_eq!(report["verdict"], "clean", "{report}");
    assert!(report["counts"]["acknowledged"].as_u64() > Some(0), "{report}");
    assert_eq!(report["availability"]["faults"].as_array().map(Vec::len), Some(faults), "{report}");
}

const CHAOS: &str =
    "kontiki chaos --times 1 --rate 50 --producers 2 --workload queue --output json";

#[test]
fn chaos_rotates_a_certificate_of_its_own_secure_cluster() {
    let site = Site::new();
    let chaos = format!(
        "{CHAOS} --out run --base-port {} --faults rotate-certificate,clone-node",
        site.ports.1
    );
    site.fails(&chaos, "it needs --secure");
    assert_clean(&site.succeeds(&format!("{chaos} --secure")), 2);
    assert!(site.succeeds("cat run/data/node-*.log").contains("reloaded TLS stores"));
}

#[test]
fn chaos_logs_in_to_an_outside_cluster() {
    let mut site = Site::new();
    site.restart("--secure --nodes 1");
    let chaos = format!(
        r#"unset KONTIKI_COMMAND_CONFIG
        {CHAOS} --out run --protocol kafka --bootstrap $KONTIKI_BOOTSTRAP --node 1 --faults kill \
        --command 'kill=kontiki dev kill 1 --data "$DATA" >&2' \
        --command 'start=kontiki dev start 1 --data "$DATA" >&2' --command-config"#
    );
    site.fails(&format!("{chaos} missing.properties"), "missing.properties");
    assert_clean(&site.succeeds(&format!(r#"{chaos} "$DATA/secure/client.properties""#)), 1);
}
