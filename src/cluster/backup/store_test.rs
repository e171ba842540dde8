//! Tests of the index and the generations of a backup in a directory.

use std::fs;

use super::*;

fn at(dir: &Path) -> Location {
    Location::Directory(dir.to_owned())
}

/// Adds a generation (a version of the backup) with one data file that holds `content`, and returns its number.
fn back_up(dir: &Path, cluster_id: &str, content: &str) -> Result<u32> {
    let mut store = Store::open_to_write(&at(dir), cluster_id)?;
    let file = DataFile { size: content.len() as u64, ..store.new_file()? };
    store.append(&file, content.as_bytes())?;
    let partitions = vec![manifest::Partition { files: vec![file], ..Default::default() }];
    let manifest = Manifest {
        generation: store.next_generation(),
        cluster_id: cluster_id.to_owned(),
        topics: vec![manifest::Topic { partitions, ..Default::default() }],
        ..Manifest::default()
    };
    store.commit(&manifest).map(|()| manifest.generation)
}

fn contents(dir: &Path) -> Vec<String> {
    let store = Store::open(&at(dir)).unwrap();
    let content = |generation: &u32| {
        let manifest = store.manifest(*generation).unwrap();
        fs::read_to_string(store.path(manifest.files().next().unwrap())).unwrap()
    };
    store.generations().iter().map(content).collect()
}

#[test]
fn generations_newer_than_the_index_are_kept() {
    for indexed in 0..3 {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        for content in ["a", "b", "c"] {
            back_up(dir, "x", content).unwrap();
        }
        Store::open_to_write(&at(dir), "x").unwrap().prune(&[1]).unwrap();
        let stale = Index { cluster_id: "x".to_owned(), generations: (1..=indexed).collect() };
        fs::write(dir.join(INDEX), stale.encode()).unwrap();
        assert_eq!(contents(dir), ["b", "c"]);
        assert!(back_up(dir, "y", "foreign").is_err());
        assert_eq!(back_up(dir, "x", "d").unwrap(), 4);
        assert_eq!(contents(dir), ["b", "c", "d"]);
    }
}

#[test]
fn an_unreadable_manifest_is_not_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    back_up(dir, "x", "a").unwrap();
    fs::write(dir.join("manifest-2"), "torn").unwrap();
    assert_eq!(back_up(dir, "x", "c").unwrap(), 3);
    assert_eq!(fs::read_to_string(dir.join("manifest-2")).unwrap(), "torn");
    assert_eq!(contents(dir), ["a", "c"]);
}

#[test]
fn a_lost_or_damaged_index_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let (dir, index) = (dir.path(), dir.path().join(INDEX));
    assert!(repair(&at(dir), false).unwrap_err().to_string().contains("no backup manifest"));
    for content in ["a", "b", "c"] {
        back_up(dir, "x", content).unwrap();
    }
    let intact = fs::read(&index).unwrap();
    assert!(!repair(&at(dir), false).unwrap().needed);
    for damage in [None, Some(""), Some("kontiki-backup 1 0\n{}")] {
        damage.map_or_else(|| fs::remove_file(&index), |it| fs::write(&index, it)).unwrap();
        let plan = repair(&at(dir), true).unwrap();
        assert_eq!((plan.needed, plan.repaired, plan.generations), (true, false, vec![1, 2, 3]));
        for error in [Store::open(&at(dir)).unwrap_err(), back_up(dir, "x", "d").unwrap_err()] {
            assert!(error.to_string().contains("kontiki backup repair"), "{error}");
        }
        assert!(repair(&at(dir), false).unwrap().repaired);
        assert_eq!(fs::read(&index).unwrap(), intact);
    }

    fs::write(dir.join("manifest-2"), "torn").unwrap();
    assert!(repair(&at(dir), false).unwrap().warnings[0].starts_with("generation 2 is left out"));
    assert_eq!(contents(dir), ["a", "c"]);
    let foreign = Manifest { generation: 2, cluster_id: "y".to_owned(), ..Manifest::default() };
    fs::write(dir.join("manifest-2"), foreign.encode()).unwrap();
    assert!(repair(&at(dir), false).unwrap_err().to_string().contains("several clusters (x, y)"));
    fs::write(&index, "kontiki-backup 3 0\n{}").unwrap();
    assert!(repair(&at(dir), false).unwrap_err().to_string().contains("backup format 3"));
}

#[test]
fn a_directory_that_has_gone_is_not_created_again() {
    let parent = tempfile::tempdir().unwrap();
    let (mount, dir) = (parent.path().join("mount"), parent.path().join("mount/backups"));
    at(&dir).create().unwrap();
    let store = Store::open_to_write(&at(&dir), "x").unwrap();
    fs::remove_dir_all(&mount).unwrap();
    assert!(store.new_file().is_err() && store.write_pin("pin", Vec::new()).is_err());
    assert!(!mount.exists());
}

#[test]
fn a_scheduled_backup_writes_nothing_to_a_bare_mount_point() {
    let (home, mark) = (tempfile::tempdir().unwrap(), crate::types::Uuid([7; 16]));
    let [mount, volume] = ["mount", "volume"].map(|it| home.path().join(it));
    fs::create_dir_all(mount.join("identity")).unwrap();
    fs::write(mount.join(format!("identity/{mark}")), "").unwrap();
    let location = at(&mount.join("backups")).beside(mark);
    let mut store = Store::open_to_write(&location, "x").unwrap();

    // The mount point has the folders that an earlier release has left there.
    fs::rename(&mount, &volume).unwrap();
    fs::create_dir_all(mount.join("backups")).unwrap();
    store.write_pin("pin", Vec::new()).unwrap();
    store.append(&store.new_file().unwrap(), b"records").unwrap();
    store.commit(&Manifest { generation: 1, ..Manifest::default() }).unwrap();
    let error = Store::open_to_write(&location, "x").unwrap_err();
    assert!(error.to_string().contains("cannot find the mark"), "{error}");
    assert_eq!(fs::read_dir(mount.join("backups")).unwrap().count(), 0);
    assert!(volume.join("backups/manifest-1").exists());
}
