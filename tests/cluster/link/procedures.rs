//! Runs the procedures of `docs/links.md` as written, and compares their output.

use std::process::Command;

use regex::Regex;

use super::site::{AUTHORIZER, Server, becomes, log};

/// The commands of one section of `docs/links.md`, each with its expected output.
struct Procedure(std::vec::IntoIter<(&'static str, &'static str)>);

impl Procedure {
    fn of(heading: &str) -> Self {
        let manual = include_str!("../../../docs/links.md");
        let section = manual.split("\n## ").find(|it| it.starts_with(heading)).unwrap();
        let blocks =
            section.split("```console").skip(1).map(|it| it.split("\n```").next().unwrap());
        let steps = blocks.flat_map(|it| it.split("\n$ ").skip(1));
        Self(Vec::from_iter(steps.map(|it| it.split_once('\n').unwrap_or((it, "")))).into_iter())
    }

    /// Runs the next `count` commands in a shell and compares their output with the page. Sizes, times, ids and
    /// column widths may differ.
    fn run(&mut self, count: usize, source: &Server, target: &Server) {
        let varying = Regex::new(r"[\d.]+ (\w*B|bytes?|s)\b|cluster [\w-]{22}|\s+").unwrap();
        let local = |text: &str| {
            text.replace("old-1:9092", &source.address).replace("new-1:9092", &target.address)
        };
        for _ in 0..count {
            let (line, expected) = self.0.next().unwrap();
            let mut shell = Command::new("sh");
            shell
                .arg("-c")
                .arg(format!("kontiki() {{ \"$0\" \"$@\" 2>&1; }}; {}", local(line)))
                .arg(crate::harness::kontiki().get_program());
            let output = shell
                .current_dir(&source.directory)
                .env("KONTIKI_BOOTSTRAP", &target.address)
                .output()
                .unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            // A sync that meets the killed source leaves a warning: about the group, about all groups, or about ACLs.
            let cut_short = [
                r#"group "billing": "#,
                "group offsets here are old or missing, because ",
                "cannot list groups: ",
                "cannot copy ACLs: ",
            ]
            .map(|it| local(&format!("warning: {it}source broker old-1:9092: ")));
            let is_due = |it: &&str| {
                !(it.starts_with("waiting:")
                    || line.contains("failover")
                        && cut_short.iter().any(|start| it.starts_with(start)))
            };
            let text = Vec::from_iter(text.lines().filter(is_due)).join("\n");
            let expected = local(expected);
            let [found, start] = [&*text, expected.trim_end_matches("...")]
                .map(|it| varying.replace_all(it.trim(), " "));
            let is_equal =
                found == start || (expected.ends_with("...") && found.starts_with(&*start));
            assert!(output.status.success() && is_equal, "$ {line}\n{text}");
        }
    }
}

impl Drop for Procedure {
    fn drop(&mut self) {
        assert!(std::thread::panicking() || self.0.next().is_none(), "a command was not run");
    }
}

async fn clusters(topics: &[&str]) -> (Server, Server) {
    let (source, target) = Server::pair(&AUTHORIZER).await;
    for topic in topics {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a b").await;
    }
    source.commit("billing", "orders", 1).await;
    (source, target)
}

async fn standby() -> (Server, Server) {
    let (source, target) = clusters(&["orders"]).await;
    source.ok("acl add --user shop --operation write --topic orders");
    target.link("primary", &source.address);
    // A dry run waits only about two seconds for the first copy of records and offsets.
    target.ok("link describe primary --wait");
    becomes("the offset", Some(1), async || target.committed("billing", "orders").await).await;
    target.ok("link promote primary --producers-stopped --dry-run");
    (source, target)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_staged_migration() {
    let ((source, target), mut steps) =
        (clusters(&["orders", "mails"]).await, Procedure::of("Migrate in stages"));
    source.ok("acl add --user shop --operation write --topic orders --topic mails");
    steps.run(6, &source, &target);
    target.write("mails", "c").await;
    steps.run(1, &source, &target);
    assert_eq!(source.read("mails").await, log(0..3, "0:a 1:b 2:c"));
    assert_eq!(source.acls(), ["Allow shop mails", "Allow shop orders", "Deny * orders"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill() {
    let ((source, target), mut steps) = (standby().await, Procedure::of("Rehearse a failover"));
    steps.run(1, &source, &target);
    target.write("orders", "test").await;
    source.write("orders", "c").await;
    steps.run(2, &source, &target);
    assert_eq!(target.read("orders").await, log(0..3, "0:a 1:b 2:c"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disaster_with_its_fail_back() {
    let ((mut source, target), mut steps) = (standby().await, Procedure::of("Fail over and back"));
    source.node.kill();
    steps.run(1, &source, &target);
    target.write("orders", "c").await;
    source.launch().await;
    source.write("orders", "lost").await;
    steps.run(1, &source, &target);
    source.mirrors("primary", "orders", log(0..3, "0:a 1:b 2:c")).await;
    steps.run(3, &source, &target);
    source.write("orders", "d").await;
    target.mirrors("primary", "orders", log(0..5, "0:a 1:b 2:c 3:lost 4:d")).await;
}
