//! The level of each logger: defaults, then `RUST_LOG`, then changes at run time.
//!
//! A logger is a `tracing` target. Its name has dots instead of `::`, because `kafka-configs` refuses colons.
//!
//! Invariant: only a directive of `RUST_LOG` that names `audit` changes the level of audit events.

use std::collections::BTreeMap;

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::Directive;

use crate::security::audit::LOG_TARGET as AUDIT;
use crate::types::gather::Gather;
use crate::types::nearest;

/// The logger that all others inherit from.
pub(crate) const ROOT: &str = "root";

/// The Raft library's logger, off by default: it logs an error for every unreachable peer, many times a second.
/// The `quorum` module reports the failures that matter.
const RAFT: &str = "openraft";
/// The embedded database's logger. Its trace events contain stored values, including credentials, so the trace
/// level is refused.
const DATABASE: &str = "sled";

const LOGGERS: [&str; 17] = [
    ROOT,
    "kontiki",
    "kontiki.admin",
    "kontiki.broker",
    "kontiki.client",
    "kontiki.config",
    "kontiki.coordinator",
    "kontiki.logging",
    "kontiki.net",
    "kontiki.node",
    "kontiki.quorum",
    "kontiki.security",
    "kontiki.server",
    "kontiki.service",
    "kontiki.storage",
    RAFT,
    DATABASE,
];

#[derive(Debug, Clone, Default)]
pub(super) struct Levels {
    at_start: BTreeMap<String, LevelFilter>,
    changed: BTreeMap<String, LevelFilter>,
    /// Directives of `RUST_LOG` that select by span or field.
    selectors: Vec<Directive>,
}

impl Levels {
    /// Reads `RUST_LOG`. Also returns each directive that is ignored, with the reason.
    pub(super) fn parse(variable: &str) -> (Self, Vec<(String, String)>) {
        let (mut levels, mut problems) = (Self::default(), Vec::new());
        for directive in variable.split(',').map(str::trim).filter(|it| !it.is_empty()) {
            if let Err(problem) = levels.add(directive) {
                problems.push((directive.to_owned(), problem));
            }
        }
        (levels, problems)
    }

    fn add(&mut self, directive: &str) -> Result<(), String> {
        if directive.contains('[') {
            self.selectors.push(directive.parse().map_err(|error| format!("{error}"))?);
            return Ok(());
        }
        let (name, level) = match (directive.split_once('='), parse_level(directive)) {
            (Some((name, level)), _) => (dotted(name.trim()), parse_level(level)?),
            (None, Ok(level)) => (ROOT.to_owned(), level),
            (None, Err(_)) if is_known(&dotted(directive)) => {
                (dotted(directive), LevelFilter::TRACE)
            }
            (None, Err(problem)) => return Err(problem),
        };
        if !is_known(&name) {
            return Err(unknown(&name));
        }
        check_level(&name, level)?;
        self.at_start.insert(name, level);
        Ok(())
    }

    /// Returns the levels with all of `changes` applied, or the error for the first invalid change.
    pub(super) fn altered(
        &self,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<Self, String> {
        let mut next = self.clone();
        for (name, level) in changes {
            let name = dotted(name);
            if name == AUDIT {
                return Err("audit events cannot be turned off at run time".to_owned());
            }
            if !self.names().any(|known| known == name) {
                return Err(unknown(&name));
            }
            match level {
                Some(level) => {
                    let level = parse_level(level)?;
                    check_level(&name, level)?;
                    next.changed.insert(name, level)
                }
                None => next.changed.remove(&name),
            };
        }
        Ok(next)
    }

    pub(super) fn describe(&self) -> BTreeMap<String, String> {
        let level = |name: &str| self.effective(name).to_string().to_uppercase();
        self.names().map(|name| (name.to_owned(), level(name))).gather()
    }

    pub(super) fn filter(&self) -> EnvFilter {
        let directives = self.names().chain([AUDIT]).map(|name| match name {
            ROOT => self.effective(name).to_string(),
            _ => format!("{}={}", name.replace('.', "::"), self.effective(name)),
        });
        let filter = EnvFilter::builder().parse_lossy(Vec::from_iter(directives).join(","));
        self.selectors.iter().cloned().fold(filter, EnvFilter::add_directive)
    }

    /// The names of the loggers whose level can change: the built-in loggers, and their descendants that
    /// `RUST_LOG` names.
    fn names(&self) -> impl Iterator<Item = &str> {
        let named = self.at_start.keys().map(String::as_str).filter(|name| *name != AUDIT);
        named.chain(LOGGERS)
    }

    fn effective(&self, name: &str) -> LevelFilter {
        if let Some(level) = self.changed.get(name).or_else(|| self.at_start.get(name)) {
            return *level;
        }
        match name {
            ROOT | AUDIT => LevelFilter::INFO,
            RAFT => LevelFilter::OFF,
            DATABASE => self.effective(ROOT).min(LevelFilter::WARN),
            _ => self.effective(name.rsplit_once('.').map_or(ROOT, |(parent, _)| parent)),
        }
    }
}

fn dotted(name: &str) -> String {
    name.replace("::", ".")
}

fn is_within(name: &str, logger: &str) -> bool {
    name.strip_prefix(logger).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Returns true if `RUST_LOG` may name the logger `name`. `hyper` logs nothing, but is accepted because it was
/// in the documented default.
fn is_known(name: &str) -> bool {
    let mut leaves = LOGGERS[2..].iter().chain(&["hyper"]);
    name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_'))
        && ([ROOT, "kontiki", AUDIT].contains(&name) || leaves.any(|it| is_within(name, it)))
}

fn unknown(name: &str) -> String {
    match nearest(name, LOGGERS) {
        Some(similar) => format!("logger {name:?} does not exist; did you mean {similar}?"),
        None => format!("logger {name:?} does not exist; use one of {}", LOGGERS.join(", ")),
    }
}

fn parse_level(text: &str) -> Result<LevelFilter, String> {
    let level = match text.trim() {
        "" => None,
        // One of Kafka's levels.
        fatal if fatal.eq_ignore_ascii_case("fatal") => Some(LevelFilter::ERROR),
        level => level.parse().ok(),
    };
    level.ok_or_else(|| {
        format!("{text:?} is not a log level; use off, error, warn, info, debug or trace")
    })
}

fn check_level(name: &str, level: LevelFilter) -> Result<(), String> {
    if is_within(name, DATABASE) && level == LevelFilter::TRACE {
        return Err(format!("{DATABASE} would log stored credentials at trace; use debug"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid(variable: &str) -> Levels {
        let (levels, problems) = Levels::parse(variable);
        assert_eq!(problems, [], "{variable}");
        levels
    }

    /// The levels that the filter gives the root, broker, Raft, database and audit loggers, separated by spaces.
    fn summary(levels: &Levels) -> String {
        let filter = levels.filter().to_string();
        let level = |prefix: &str| {
            let mut levels = filter.split(',').filter_map(|it| it.strip_prefix(prefix));
            levels.find(|level| !level.contains('=')).unwrap()
        };
        ["", "kontiki::broker=", "openraft=", "sled=", "audit="].map(level).join(" ")
    }

    fn alter(levels: &Levels, name: &str, level: Option<&str>) -> Result<Levels, String> {
        levels.altered(&[(name.to_owned(), level.map(str::to_owned))].into())
    }

    #[test]
    fn the_variable_adds_to_the_defaults() {
        for (variable, expected) in [
            ("", "info info off warn info"),
            ("info,openraft=off,sled=warn,hyper=warn", "info info off warn info"),
            ("TRACE", "trace trace off warn info"),
            ("off", "off off off off info"),
            ("kontiki::broker=debug, sled=info", "info debug off info info"),
            ("warn,kontiki", "warn trace off warn info"),
            ("audit=off,openraft=info", "info info info warn off"),
        ] {
            assert_eq!(summary(&valid(variable)), expected, "{variable}");
        }
        assert!(valid("[turn]=debug").filter().to_string().contains("[turn]=debug"));
    }

    #[test]
    fn a_bad_directive_is_reported_and_the_others_apply() {
        for (directive, problem) in [
            ("verbose", "is not a log level"),
            ("kontiki=loud", "is not a log level"),
            ("kontiki=", "is not a log level"),
            ("kontiki::brokr=debug", "did you mean kontiki.broker?"),
            ("kontiki::broker::a b=debug", "does not exist"),
            ("sled::tree=trace", "credentials"),
            ("[a{", "invalid"),
        ] {
            let (levels, problems) = Levels::parse(&format!("{directive},warn"));
            assert!(matches!(&problems[..], [(_, it)] if it.contains(problem)), "{problems:?}");
            assert_eq!(summary(&levels), "warn warn off warn info", "{directive}");
        }
    }

    #[test]
    fn changes_are_inherited_and_can_be_undone() {
        let start = valid("kontiki::broker=warn,kontiki::net::tls=debug");
        let quiet = alter(&start, ROOT, Some("OFF")).unwrap();
        assert_eq!(summary(&quiet), "off warn off off info");
        let loud = alter(&quiet, "kontiki::broker", Some("Debug")).unwrap();
        assert_eq!(summary(&loud), "off debug off off info");
        let described = loud.describe();
        assert_eq!([&described["kontiki.net"], &described["kontiki.net.tls"]], ["OFF", "DEBUG"]);
        assert_eq!(summary(&alter(&loud, "kontiki.broker", None).unwrap()), summary(&quiet));
        for (name, level) in
            [("audit", "OFF"), ("kafka.server", "INFO"), (ROOT, "LOUD"), ("sled", "TRACE")]
        {
            assert!(alter(&start, name, Some(level)).is_err(), "{name}={level}");
        }
    }
}
