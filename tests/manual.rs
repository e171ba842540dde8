//! Checks that the manual refers only to things that exist: pages, headings, files, make targets, commands and flags.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use regex::Regex;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: &Path) -> String {
    let bytes = fs::read(root().join(path));
    let bytes = bytes.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The files at or below `path`, relative to the repository.
fn files(path: impl AsRef<Path>) -> Vec<PathBuf> {
    let path = path.as_ref();
    match root().join(path).read_dir() {
        Ok(entries) => entries.flatten().flat_map(|it| files(path.join(it.file_name()))).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

fn pages() -> Vec<PathBuf> {
    let places = ["README.md", "ARCHITECTURE.md", "INVARIANTS.md", "docs", "deploy", "tests"];
    let all = places.into_iter().flat_map(files);
    all.filter(|path| path.extension().is_some_and(|extension| extension == "md")).collect()
}

/// Asserts that `exists` holds for the first group of every match of `pattern`.
fn check(files: &[PathBuf], pattern: &str, mut exists: impl FnMut(&Path, &str) -> bool) {
    let pattern = Regex::new(pattern).expect("a valid pattern");
    let mut checked = 0;
    let mut broken = Vec::new();
    for file in files {
        for found in pattern.captures_iter(&read(file)) {
            checked += 1;
            if !exists(file, &found[1]) {
                broken.push(format!("{}: {}", file.display(), &found[1]));
            }
        }
    }
    assert!(checked > 0, "nothing matches {pattern}");
    assert!(broken.is_empty(), "broken references:\n{}", broken.join("\n"));
}

/// The anchor that GitHub gives a heading.
fn anchor(heading: &str) -> String {
    let mut title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    title.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
    title
}

fn resolves(page: &Path, link: &str) -> bool {
    let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    let is_heading = |line: &str| line.starts_with('#') && anchor(line) == fragment;
    root().join(&target).exists() && (fragment.is_empty() || read(&target).lines().any(is_heading))
}

#[test]
fn links_resolve() {
    // A Kerberos rule, RULE:[format](filter), is not a link.
    check(&pages(), r"(?:^|[^:])\[[^\[\]]*\]\(([^):\s]+)\)", resolves);
}

#[test]
fn the_front_page_links_to_every_page() {
    assert!(read(Path::new("README.md")).contains("](docs/README.md)"));
    let front = read(Path::new("docs/README.md"));
    for page in pages().iter().filter(|page| page.parent() == Some(Path::new("docs"))) {
        let name = page.strip_prefix("docs").expect("a page of the manual").display().to_string();
        assert!(name == "README.md" || front.contains(&format!("]({name})")), "{name}");
    }
}

#[test]
fn pages_named_in_sources_exist() {
    let places = ["src", "tests", "raft-tests", "examples", "deploy", "Makefile", "Cargo.toml"];
    let sources: Vec<PathBuf> = places.into_iter().flat_map(files).chain(pages()).collect();
    check(&sources, r"(docs/[a-z0-9/-]+\.md(?:#[a-z0-9-]+)?)", |_, page| {
        resolves(Path::new("README.md"), page)
    });
}

#[test]
fn files_named_in_pages_exist() {
    let pattern = r"`((?:src|tests|raft-tests|deploy|fuzz|\.ci)/[\w./-]+)`";
    check(&pages(), pattern, |_, path| root().join(path).exists());
}

#[test]
fn make_targets_exist() {
    let mut makefile = read(Path::new("Makefile"));
    let included = makefile.lines().filter_map(|line| line.strip_prefix("include "));
    let included = included.flat_map(str::split_whitespace).map(|it| read(Path::new(it)));
    makefile += &String::from_iter(included);
    check(&pages(), r"(?m)(?:^|`|\$ |sudo )make ([a-z-]+)(?:$|`| +[A-Z#])", |_, target| {
        makefile.contains(&format!("\n{target}:"))
    });
}

/// The help of a subcommand, or `None` if it does not exist.
fn help(subcommand: &[String]) -> Option<String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kontiki"));
    let output = command.args(subcommand).arg("--help").output().expect("the built binary starts");
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
fn commands_and_flags_exist() {
    let is_name = |word: &&str| {
        word.starts_with(|c: char| c.is_ascii_lowercase())
            && word.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
    };
    let mut helps = BTreeMap::new();
    check(&pages(), r"(?m)(?:^ *|`|\$ |\| |sudo )kontiki ([a-z][^`|&;#'\n]*)", |_, line| {
        let mut words = line.split_whitespace().peekable();
        let mut subcommand = Vec::new();
        loop {
            let Some(text) = helps.entry(subcommand.clone()).or_insert_with(|| help(&subcommand))
            else {
                return false;
            };
            if let Some(word) = words.next_if(|word| text.contains("\nCommands:") && is_name(word))
            {
                subcommand.push(word.to_owned());
                continue;
            }
            let flags =
                words.take_while(|word| *word != "--").filter(|word| word.starts_with("--"));
            return flags.filter_map(|flag| flag.split('=').next()).all(|flag| text.contains(flag));
        }
    });
}
