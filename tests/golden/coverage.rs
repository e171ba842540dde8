//! Checks that every type that derives `Serialize` appears in a golden file, unless it is listed here
//! with a reason.

use std::collections::BTreeSet;
use std::fs;

use regex::Regex;

use crate::{files_under, repository};

/// The modules that need no golden bytes, because they serialize to JSON, which identifies fields by
/// name.
const JSON_MODULES: [&str; 18] = [
    "src/cli",
    "src/cluster",
    "src/node/admin",
    "src/schemas/registry/body.rs",
    "src/schemas/registry/constraints.rs",
    "src/schemas/registry/metadata.rs",
    "src/schemas/registry/version.rs",
    "src/security/audit",
    "src/server/schema",
    "src/server/server/faults.rs",
    "src/server/service/inventory",
    "src/server/service/search",
    "src/server/service/traffic.rs",
    "src/server/service/usage/clients.rs",
    "src/server/service/user_edit.rs",
    "src/testbed",
    "src/tools",
    "src/verify/checker",
];
/// The types that need no golden bytes: `Outcome` never leaves its process, the two wrappers add no bytes, only
/// tests send `Unfinalized`, and the others are encoded as another type.
const WITHOUT_LAYOUT: [&str; 6] =
    ["Outcome", "Proposal", "Frozen", "Unfinalized", "Features", "Numbered"];

#[test]
fn every_stored_or_sent_type_has_golden_bytes() {
    let golden = files_under(&repository().join("tests/golden"));
    let golden = golden.iter().filter(|path| path.extension().is_some_and(|it| it == "txt"));
    let golden: String = golden.map(|path| fs::read_to_string(path).unwrap()).collect();
    let covered: BTreeSet<_> =
        golden.split(|c: char| !c.is_alphanumeric()).chain(WITHOUT_LAYOUT).collect();

    let derived =
        Regex::new(r"(?s)derive\([^)]*\bSerialize\b.*?\b(?:struct|enum) \$?(\w+)").unwrap();
    for module in JSON_MODULES {
        assert!(repository().join(module).exists(), "{module} has moved");
    }
    let mut types = Vec::new();
    for path in files_under(&repository().join("src")) {
        if !JSON_MODULES.iter().any(|module| path.starts_with(repository().join(module))) {
            let text = fs::read_to_string(&path).unwrap();
            types.extend(derived.captures_iter(&text).map(|it| (it[1].to_owned(), path.clone())));
        }
    }
    assert!(types.len() > 100, "only {} types were found", types.len());
    types.retain(|(name, _)| !covered.contains(name.as_str()));
    assert!(types.is_empty(), "no golden bytes (see tests/golden/README.md): {types:?}");
}
