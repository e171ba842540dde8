//! Finds the module that a file belongs to, and the order of the modules in a crate.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::layers_import_downward;

/// The crates whose main module is the crate's root. Each has its modules, lowest first. The main module has the crate's
/// name, and owns every file outside the others.
const ROOTED: [(&str, &[&str]); 5] = [
    ("net", &["properties", "net"]),
    ("quorum", &["quorum"]),
    ("security", &["security"]),
    ("cluster", &["cluster", "backup"]),
    ("node", &["admin", "config", "telemetry", "fuzzing", "node"]),
];

fn rooted_modules(name: &str) -> Option<&'static [&'static str]> {
    ROOTED.iter().find(|it| it.0 == name).map(|it| it.1)
}

/// The layer number of each name that may follow `crate::`.
#[derive(Default)]
pub(super) struct Layers {
    of_modules: BTreeMap<String, usize>,
    /// In a crate of `ROOTED`: the layer of its main module, and the names that `lib.rs` imports from lower crates.
    root: Option<(usize, BTreeSet<String>)>,
}

impl Layers {
    /// Reads the layers from a `lib.rs`, in which empty lines separate them.
    pub(super) fn of(lib: &str) -> Self {
        let (mut layers, mut layer) = (Self::default(), 0);
        for line in lib.lines() {
            if line.is_empty() {
                layer += 1;
            } else if let Some(name) = line.trim_start_matches("pub ").strip_prefix("mod ") {
                layers.of_modules.insert(name.trim_end_matches(';').to_owned(), layer);
            }
        }
        assert!(!layers.of_modules.is_empty(), "lib.rs declares the modules");
        layers
    }

    pub(super) fn of_crate(name: &str, lib: &str) -> Self {
        let Some(modules) = rooted_modules(name) else { return Self::of(lib) };
        let of_modules = BTreeMap::from_iter(modules.iter().map(ToString::to_string).zip(0..));
        let imports = lib.lines().filter(|line| line.starts_with("use kontiki_"));
        let lower = imports.flat_map(|line| line.split([' ', ':', '{', '}', ',', ';']));
        let root = Some((of_modules[name], lower.map(str::to_owned).collect()));
        Self { of_modules, root }
    }

    /// Returns `None` for a module of a lower crate.
    pub(super) fn get(&self, name: &str) -> Option<&usize> {
        let root = self.root.as_ref().filter(|(_, lower)| !lower.contains(name));
        self.of_modules.get(name).or(root.map(|(layer, _)| layer))
    }
}

/// Rules name modules, whichever crate holds them: `src/metadata/image.rs` for `src/control/metadata/image.rs`.
pub(super) fn without_crate(path: &str) -> String {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let split = path.strip_prefix("src/").and_then(|it| it.split_once('/'));
    let Some((name, rest)) = split.filter(|it| src.join(it.0).join("Cargo.toml").exists()) else {
        return path.to_owned();
    };
    let first = rest.split(['/', '.']).next().unwrap_or_default();
    match rooted_modules(name) {
        Some(modules) if !modules.contains(&first) => path.to_owned(),
        _ => format!("src/{rest}"),
    }
}

/// A rule that names a module passes without checking anything once that module's files have other paths.
#[test]
fn the_modules_that_rules_name_are_found() {
    for (path, expected) in [
        ("src/broker/broker/mod.rs", "src/broker/mod.rs"),
        ("src/cli/mod.rs", "src/cli/mod.rs"),
        ("src/control/controller/mod.rs", "src/controller/mod.rs"),
        ("src/control/coordinator/mod.rs", "src/coordinator/mod.rs"),
        ("src/control/metadata/mod.rs", "src/metadata/mod.rs"),
        ("src/control/replication/mod.rs", "src/replication/mod.rs"),
        ("src/node/admin/mod.rs", "src/admin/mod.rs"),
        ("src/node/config.rs", "src/config.rs"),
        ("src/node/lib.rs", "src/node/lib.rs"),
        ("src/node/start.rs", "src/node/start.rs"),
        ("src/quorum/lib.rs", "src/quorum/lib.rs"),
        ("src/server/server/mod.rs", "src/server/mod.rs"),
        ("src/verify/model/mod.rs", "src/model/mod.rs"),
    ] {
        assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join(path).exists(), "{path} has moved");
        assert_eq!(without_crate(path), expected);
    }
}

#[test]
fn self_test_rooted_crates() {
    let layers = Layers::of_crate("node", "mod start;\nuse kontiki_broker::{broker, quorum};\n");
    let check = |path, text| layers_import_downward(&layers, path, text).len();
    assert_eq!(check("src/admin/a.rs", "use crate::start::Parts;"), 1);
    assert_eq!(check("src/admin/a.rs", "use crate::Node;"), 1);
    assert_eq!(check("src/admin/a.rs", "use crate::config::Config;"), 1);
    assert_eq!(check("src/admin/a.rs", "use crate::quorum::Status;"), 0);
    assert_eq!(check("src/node/a.rs", "use crate::{Node, admin, start};"), 0);
}
