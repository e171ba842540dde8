//! `tracing`'s event macros, with targets that do not depend on the crate a module is in.
//!
//! An event of `kontiki_server::service` has the target `kontiki::service`. `RUST_LOG`, logger configs and the subscribers
//! of programs that embed Kontiki select events by these names.

pub use tracing::field;

/// The module paths whose target differs by more than the crate's name, each with its target. The first match applies.
const RENAMED: &[(&str, &str)] = &[
    ("kontiki_cluster::backup", "kontiki::backup"),
    ("kontiki_cluster", "kontiki::cluster"),
    ("kontiki_net::properties", "kontiki::properties"),
    ("kontiki_net", "kontiki::net"),
    ("kontiki_node::admin", "kontiki::admin"),
    ("kontiki_node::config", "kontiki::config"),
    ("kontiki_node::telemetry", "kontiki::telemetry"),
    ("kontiki_node", "kontiki::node"),
    ("kontiki_quorum", "kontiki::quorum"),
    ("kontiki_security", "kontiki::security"),
    ("kontiki_testbed", "kontiki::cli"),
];

/// The target of a module's events, built at compile time.
#[derive(Debug)]
pub struct Target {
    bytes: [u8; 96],
    len: usize,
}

impl Target {
    pub const fn of(module_path: &str) -> Self {
        let (parent, modules) = split(module_path.as_bytes());
        let mut target = Self { bytes: [0; _], len: parent.len() + modules.len() };
        let (start, end) = target.bytes.split_at_mut(target.len).0.split_at_mut(parent.len());
        start.copy_from_slice(parent.as_bytes());
        end.copy_from_slice(modules);
        target
    }

    pub const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(text) => text,
            Err(_) => panic!("the path was cut at a colon"),
        }
    }
}

/// Splits a module path into the start of its target and the rest of the path, which is kept.
const fn split(mut path: &[u8]) -> (&'static str, &[u8]) {
    let mut rows = RENAMED;
    while let [(module, target), others @ ..] = rows {
        if let Some(rest @ ([] | [b':', ..])) = strip_prefix(path, module.as_bytes()) {
            return (target, rest);
        }
        rows = others;
    }
    while let [first, rest @ ..] = path
        && *first != b':'
    {
        path = rest;
    }
    ("kontiki", path)
}

/// Like `slice::strip_prefix`, which is not `const`.
const fn strip_prefix<'a>(text: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    match (text, prefix) {
        (_, []) => Some(text),
        ([a, text @ ..], [b, prefix @ ..]) if *a == *b => strip_prefix(text, prefix),
        _ => None,
    }
}

#[macro_export]
macro_rules! log_event {
    ($level:ident, target: $target:expr, $($event:tt)+) => {
        ::tracing::event!(target: $target, ::tracing::Level::$level, $($event)+)
    };
    ($level:ident, $($event:tt)+) => {{
        const TARGET: &str = $crate::types::log::Target::of(module_path!()).as_str();
        $crate::log_event!($level, target: TARGET, $($event)+)
    }};
}

#[macro_export]
macro_rules! log_error {
    ($($event:tt)+) => { $crate::log_event!(ERROR, $($event)+) };
}

#[macro_export]
macro_rules! log_warn {
    ($($event:tt)+) => { $crate::log_event!(WARN, $($event)+) };
}

#[macro_export]
macro_rules! log_info {
    ($($event:tt)+) => { $crate::log_event!(INFO, $($event)+) };
}

#[macro_export]
macro_rules! log_debug {
    ($($event:tt)+) => { $crate::log_event!(DEBUG, $($event)+) };
}

pub use {log_debug as debug, log_error as error, log_info as info, log_warn as warn};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_does_not_name_its_crate() {
        for (path, target) in [
            ("kontiki_quorum::store", "kontiki::quorum::store"),
            ("kontiki::cli", "kontiki::cli"),
            ("kontiki_server", "kontiki"),
            ("kontiki_net", "kontiki::net"),
            ("kontiki_node::admin::connection", "kontiki::admin::connection"),
            ("kontiki_node::configure", "kontiki::node::configure"),
            ("kontiki_net::tls::reload", "kontiki::net::tls::reload"),
            ("kontiki_net::properties", "kontiki::properties"),
        ] {
            assert_eq!(Target::of(path).as_str(), target);
        }
    }
}
