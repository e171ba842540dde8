//! `tracing`'s event macros, with targets that do not depend on the crate a module is in.
//!
//! An event of `kontiki_broker::quorum` has the target `kontiki::quorum`. `RUST_LOG`, logger configs and the subscribers
//! of programs that embed Kontiki select events by these names.

pub use tracing::field;

const ROOT: &str = "kontiki";

/// A module path with `kontiki` in place of its crate, built at compile time.
#[derive(Debug)]
pub struct Target {
    bytes: [u8; 96],
    len: usize,
}

impl Target {
    pub const fn of(module_path: &str) -> Self {
        let mut modules = module_path.as_bytes();
        while let [first, rest @ ..] = modules
            && *first != b':'
        {
            modules = rest;
        }
        let mut target = Self { bytes: [0; _], len: ROOT.len() + modules.len() };
        let (start, end) = target.bytes.split_at_mut(target.len).0.split_at_mut(ROOT.len());
        start.copy_from_slice(ROOT.as_bytes());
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

#[doc(hidden)]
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

#[doc(hidden)]
#[macro_export]
macro_rules! log_error {
    ($($event:tt)+) => { $crate::log_event!(ERROR, $($event)+) };
}

#[doc(hidden)]
#[macro_export]
macro_rules! log_warn {
    ($($event:tt)+) => { $crate::log_event!(WARN, $($event)+) };
}

#[doc(hidden)]
#[macro_export]
macro_rules! log_info {
    ($($event:tt)+) => { $crate::log_event!(INFO, $($event)+) };
}

#[doc(hidden)]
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
            ("kontiki_broker::quorum::store", "kontiki::quorum::store"),
            ("kontiki::cli", "kontiki::cli"),
            ("kontiki_admin", "kontiki"),
        ] {
            assert_eq!(Target::of(path).as_str(), target);
        }
    }
}
