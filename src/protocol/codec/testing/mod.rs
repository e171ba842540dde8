//! Golden bytes: checks serde types against `tests/golden/level-N/GROUP.txt`.
//!
//! A type gets one generated sample for each enum variant that it can contain. A line of a golden file holds the
//! sample's label, its value with field names, and its bytes. `KONTIKI_GOLDEN=add` appends new samples to the newest
//! level; existing lines are never rewritten.

mod sampler;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Serialize, de::DeserializeOwned};

pub use self::sampler::{Sample, samples};

/// The directories under `tests/golden`, one for each version of the on-disk and protocol formats, oldest first.
pub(crate) const LEVELS: [&str; 9] = [
    "level-1", "level-2", "level-3", "level-4", "level-5", "level-6", "level-7", "level-8",
    "level-9",
];
/// The number of leading `LEVELS` that are released. Their golden files accept no new samples.
const RELEASED_LEVELS: usize = 8;

pub(crate) fn golden_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden")
}

/// The samples of one golden file.
#[must_use = "nothing is compared until `check` is called"]
pub struct Golden {
    group: &'static str,
    /// Maps each sample's label to the rest of its line in the golden file.
    lines: BTreeMap<String, String>,
}

impl Golden {
    pub fn new(group: &'static str) -> Self {
        Self { group, lines: BTreeMap::new() }
    }

    /// Adds generated samples that cover every variant reachable from `T`.
    pub fn with<T: Serialize + DeserializeOwned>(mut self, name: &str) -> Self {
        for sample in samples::<T>(name) {
            let bytes = super::encode(&sample.value);
            let decoded: T = super::decode("sample", &bytes, u64::MAX).expect(&sample.label);
            assert_eq!(super::encode(&decoded), bytes, "{} does not round-trip", sample.label);
            self = self.with_bytes(&sample.label, &sample.text, &bytes);
        }
        self
    }

    /// As [`Golden::with`], for a type whose fields were renamed or regrouped since its samples were recorded as `name`.
    /// Only their bytes are compared. One more sample records the present fields.
    pub fn with_bytes_of<T: Serialize + DeserializeOwned>(mut self, name: &str) -> Self {
        let known = self.recorded_as(name);
        for Sample { label, text, value } in samples::<T>(name) {
            let bytes = super::encode(&value);
            if label == name {
                self = self.with_bytes(&format!("{name}/fields"), &text, &bytes);
            }
            let (description, _) =
                known.get(&label).and_then(|it| it.split_once('\t')).expect(&label);
            self = self.with_bytes(&label, description, &bytes);
        }
        self
    }

    /// Accepts the samples recorded as `name`, whose type is no longer sent or stored.
    pub fn retired(mut self, name: &str) -> Self {
        self.lines.append(&mut self.recorded_as(name));
        self
    }

    fn recorded_as(&self, name: &str) -> BTreeMap<String, String> {
        let all = LEVELS.iter().flat_map(|level| recorded(level, self.group));
        all.filter(|(label, _)| label.split('/').next() == Some(name)).collect()
    }

    /// Adds bytes that the caller encoded, such as a whole file.
    pub fn with_bytes(mut self, label: &str, description: &str, bytes: &[u8]) -> Self {
        let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let line = format!("{description}\t0x{}", hex.concat());
        assert!(self.lines.insert(label.to_owned(), line).is_none(), "duplicate label {label}");
        self
    }

    /// Fails if a recorded sample changed or disappeared, or if a sample is not recorded.
    pub fn check(mut self) {
        for level in LEVELS {
            for (label, recorded) in recorded(level, self.group) {
                assert_eq!(
                    self.lines.remove(&label),
                    Some(recorded),
                    "the {level} format of {label} changed; append a new variant or type instead"
                );
            }
        }
        if self.lines.is_empty() {
            return;
        }
        assert!(
            std::env::var("KONTIKI_GOLDEN").as_deref() == Ok("add"),
            "no golden bytes for {:?}; run this test with KONTIKI_GOLDEN=add",
            self.lines.keys()
        );
        assert!(
            LEVELS.len() > RELEASED_LEVELS,
            "the newest level is released; open the next first"
        );
        let path = file(LEVELS[LEVELS.len() - 1], self.group);
        let mut text = fs::read_to_string(&path).unwrap_or_default();
        text.extend(self.lines.iter().map(|(label, rest)| format!("{label}\t{rest}\n")));
        fs::create_dir_all(path.parent().expect("a level")).expect("the directory is writable");
        fs::write(path, text).expect("the golden file is writable");
    }
}

/// Reads the golden file `tests/golden/{level}/{group}.txt`, and returns its samples by label.
pub fn recorded(level: &str, group: &str) -> BTreeMap<String, String> {
    let text = fs::read_to_string(file(level, group)).unwrap_or_default();
    let lines = text.lines().map(|line| line.split_once('\t').expect("a label and a tab"));
    lines.map(|(label, rest)| (label.to_owned(), rest.to_owned())).collect()
}

fn file(level: &str, group: &str) -> PathBuf {
    golden_root().join(level).join(format!("{group}.txt"))
}
