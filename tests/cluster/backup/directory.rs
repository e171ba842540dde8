//! Tests a backup directory that is wrong, shared, full or damaged, and backups that are
//! interrupted.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;

use kontiki::client::NewTopic;
use serde_json::json;

use super::site::{Server, Site, files_under, records};

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_backup_leaves_the_previous_one_and_a_damaged_one_is_refused() {
    let (site, source, target) = (Site::new(), Server::start(&[]).await, Server::start(&[]).await);
    source.create(NewTopic::new("t").partitions(1)).await;
    source.write("t", &["a", "b"]).await;

    fs::create_dir(site.path("home")).unwrap();
    fs::write(site.path("home/notes"), "mine").unwrap();
    site.refused(&source, "backup create home", "not empty");
    site.refused(&target, "restore home", "not a Kontiki backup");
    assert_eq!(files_under(&site.path("home")), [site.path("home/notes")]);
    site.refused(&source, "backup create b --topic typo", "matches no topic");
    assert!(!site.path("b").exists());

    assert_eq!(site.after("umask 0", &source, "backup create b").0, Some(0));
    let first = files_under(&site.path("b"));
    for path in first.iter().chain(&[site.path("b"), site.path("b/data/1")]) {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
    site.refused(&target, "backup create b", "holds backups of cluster");
    site.refused(&source, "restore b", "the cluster that was backed up");
    site.refused(&source, "restore b --topic t --resume", "originals");
    let lock = File::open(site.path("b/lock")).unwrap();
    lock.lock().unwrap();
    site.refused(&source, "backup create b", "in use by another backup");
    site.refused(&target, "restore b", "a backup is writing");
    lock.unlock().unwrap();

    // A file size limit fails a write as a full disk does, or kills the process in the middle of one.
    source.write("t", &[&"c".repeat(100_000)]).await;
    let (code, said) = site.after("trap '' XFSZ; ulimit -f 16", &source, "backup create b");
    assert!(code == Some(1) && said.contains("cannot write"), "{code:?} {said}");
    assert_eq!(files_under(&site.path("b")), first);
    for dir in ["b", "never"] {
        let killed =
            site.after("ulimit -c 0; ulimit -f 16", &source, &format!("backup create {dir}"));
        assert_ne!(killed.0, Some(0), "{killed:?}");
    }
    site.refused(&target, "restore never", "has finished");
    assert_eq!(site.run("", "backup verify b", 0).0["intact"], json!([1]));
    assert_eq!(site.ok(&source, "backup create b")["generation"], 2);

    let needed = ["kontiki-backup", "manifest-2", "data/1/0.log", "data/2/0.log"];
    for path in needed.map(|name| site.path("b").join(name)) {
        let bytes = fs::read(&path).unwrap();
        let flipped = |at: usize| [&bytes[..at], &[bytes[at] ^ 1], &bytes[at + 1..]].concat();
        // Byte 7 of a batch is outside its own CRC.
        let damaged = [flipped(7), flipped(bytes.len() - 2), bytes[..bytes.len() - 1].to_vec()];
        for content in damaged.into_iter().map(Some).chain([None]) {
            content.map_or_else(|| fs::remove_file(&path), |it| fs::write(&path, it)).unwrap();
            site.refused(&target, "restore b", "damaged or incomplete");
            let problems = site.run("", "backup verify b", 10).0["problems"].to_string();
            assert!(problems.contains(path.file_name().unwrap().to_str().unwrap()), "{problems}");
        }
        fs::write(&path, bytes).unwrap();
    }
    fs::remove_file(site.path("b/kontiki-backup")).unwrap();
    site.refused(&source, "backup create b", "kontiki backup repair");
    assert_eq!(site.run("", "backup repair b", 0).0["generations"], json!([1, 2]));
    assert_eq!(site.ok(&target, "restore b --dry-run")["restored"], false);
    site.refused(&target, "restore b --config retention.ms=soon", "retention.ms");
    site.refused(&target, "restore b --generation 3", "no generation 3");
    assert_eq!(target.topics().await, [""; 0]);
    site.ok(&target, "restore b --generation 1");
    assert_eq!(target.read("t", 0).await, (0, 2, records(&[(0, "a"), (1, "b")])));

    // The next backup replaces a lost file, and --full a lost manifest. Pruning spares foreign files.
    fs::remove_file(site.path("b/data/1/0.log")).unwrap();
    assert_eq!(site.ok(&source, "backup create b")["recopied_partitions"], 1);
    let verified = site.run("", "backup verify b", 10).0;
    assert_eq!((&verified["intact"], &verified["damaged"]), (&json!([3]), &json!([1, 2])));
    fs::remove_file(site.path("b/manifest-3")).unwrap();
    site.refused(&source, "backup create b", "--full");
    fs::write(site.path("b/data/2/notes"), "mine").unwrap();
    assert_eq!(
        site.ok(&source, "backup create b --full --keep 1")["removed_generations"],
        json!([1, 2, 3])
    );
    let left = ["data/2/notes", "data/4/0.log", "kontiki-backup", "lock", "manifest-4"];
    assert_eq!(files_under(&site.path("b")), left.map(|name| site.path("b").join(name)));
    assert_eq!(site.run("", "backup list b", 0).0["generations"][0]["generation"], 4);

    let index = fs::read_to_string(site.path("b/kontiki-backup")).unwrap();
    fs::write(site.path("b/kontiki-backup"), index.replacen(" 1 ", " 3 ", 1)).unwrap();
    site.refused(&source, "backup create b", "backup format 3");
}
