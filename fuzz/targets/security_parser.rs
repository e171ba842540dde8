//! Fuzzes one of the parsers of security settings, files and login messages, selected by the
//! environment variable `PARSER`.

#![no_main]

use std::sync::LazyLock;

static CHECK: LazyLock<fn(&[u8])> = LazyLock::new(|| {
    let name = std::env::var("PARSER").unwrap_or_default();
    kontiki_node::fuzzing::find_parser(&name).expect("PARSER names a directory of fuzz/seeds")
});

kontiki_fuzz::target!(256 << 20, |input| {
    CHECK(input);
});
