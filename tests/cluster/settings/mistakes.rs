//! Tests that forgotten, emptied or replaced settings are reported, and that the node finds its data
//! afterwards.

use std::fs;

use rustix::process::Signal;

use super::machine::Machine;

const CHECK: &str = "config check ../server.properties";

#[tokio::test]
async fn a_start_without_log_dirs_warns_and_does_not_block_the_next() {
    let right = "cluster.id=one log.dirs=../a";
    let mut machine = Machine::new();
    machine.start(right).await;
    machine.ok("topic create t", "");
    machine.ok("produce t", "hello\n");
    machine.stop(Signal::TERM);

    machine.start("cluster.id=one").await;
    machine.stop(Signal::TERM);
    let home = machine.path("cwd/kontiki-data").canonicalize().unwrap();
    let warning = format!("no data directory is configured: using {}", home.display());
    assert!(machine.log().contains(&warning) && machine.ok(CHECK, "").contains(&warning));

    machine.start(right).await;
    assert_eq!(machine.ok("consume t --until-end", ""), "hello\n");
    machine.stop(Signal::TERM);
    assert!(!machine.log().contains(&warning));

    // The layout after a rollback to the first release.
    fs::remove_dir_all(home.join("logs")).unwrap();
    machine.refuses(right, "=kontiki-data; otherwise set metadata.log.dir=../a").await;
}

#[test]
fn a_value_in_windows_1252_is_refused_with_the_remedy() {
    let machine = Machine::new();
    fs::write(machine.path("server.properties"), b"# Z\xfcrich\nbroker.rack=Z\xfcrich-\x80\n")
        .unwrap();
    let (code, out, error) = machine.run(CHECK, "");
    let said = out + &error;
    assert_eq!(code, 2, "{said}");
    assert!(said.contains("line 2: the text is not valid UTF-8; save it as UTF-8"), "{said}");
}

#[test]
fn an_emptied_directory_setting_is_refused_unless_the_first_release_took_it() {
    let machine = Machine::new();
    for (key, expected) in
        [("log.dirs", 0), ("data.dir", 0), ("log.dir", 2), ("metadata.log.dir", 2)]
    {
        machine.configure(&format!("{key}=../a"));
        let (code, out, error) = machine.run(&format!("{CHECK} --override {key}="), "");
        assert_eq!(code, expected, "{key}: {error}");
        assert!(out.contains("the empty value replaces ../a (line 4)"), "{out}");
        machine.configure(&format!("{key}="));
        assert!(machine.ok(CHECK, "").contains("no data directory is configured"));
    }
}

#[tokio::test]
async fn a_dropped_log_directory_is_warned_about() {
    let mut machine = Machine::new();
    for (dirs, warns) in [("../a,../b", false), ("../b,../a", false), ("../a", true)] {
        machine.start(&format!("log.dirs={dirs}")).await;
        machine.stop(Signal::TERM);
        assert_eq!(machine.log().contains("removed from log.dirs"), warns, "{dirs}");
    }
}

#[tokio::test]
async fn a_file_for_zookeeper_forms_no_cluster_without_voters_but_starts_an_existing_one() {
    let old = "log.dirs=../a zookeeper.connect=unused super.users= sasl.enabled.mechanisms=";
    let mut machine = Machine::new();
    let alone = format!("controller.quorum.voters=1@{}", machine.address(9093));
    machine.refuses(old, &format!("{alone} if this is the only one")).await;
    assert!(!machine.path("a").exists());
    machine.start(&format!("{old} {alone}")).await;
    machine.stop(Signal::TERM);
    machine.start(old).await;
    assert!(machine.ok(CHECK, "").contains("keeps the voters in its stored metadata"));
}

#[test]
fn old_address_settings_are_overridden_by_listeners() {
    let machine = Machine::new();
    for (settings, expected) in [
        ("port=5", "overridden"),
        ("host.name=localhost", "overridden"),
        ("port=5 advertised.host.name=localhost", "honoured"),
        ("advertised.host.name=localhost", "honoured"),
        ("advertised.host.name=localhost advertised.listeners=localhost:6", "overridden"),
        ("advertised.port=5 advertised.listeners=localhost:6", "overridden"),
    ] {
        machine.configure(settings);
        assert_eq!(machine.json(CHECK)["settings"][3]["status"], expected, "{settings}");
    }
}

#[test]
fn a_missing_node_id_says_whether_a_file_was_given() {
    let machine = Machine::new();
    machine.write("server.properties", "");
    for (command, has_file) in [("server", false), (CHECK, true)] {
        let (_, _, error) = machine.run(command, "");
        assert!(error.contains("node.id must be set"), "{error}");
        assert_eq!(error.contains("no config file was given"), !has_file, "{error}");
    }
}
