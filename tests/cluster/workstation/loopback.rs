//! Tests a machine whose only loopback address is 127.0.0.1, as on macOS.

use super::{command, printed};
use crate::dev::base_port;
use crate::shim::Shim;

#[test]
fn chaos_runs_the_faults_that_need_no_proxy_and_names_the_remedy_for_the_others() {
    let (shim, (_held, base)) = (Shim::build(), base_port());
    shim.set("one-loopback", 1);
    let chaos = |flags: &str, code| {
        let out = tempfile::tempdir().expect("a temporary directory");
        let mut chaos = command(&format!("chaos {flags} --base-port {base} --out"));
        printed(chaos.arg(out.path().join("run")).env("LD_PRELOAD", shim.library()), code)
    };
    for (flags, code) in [
        ("--faults cut", 2),
        ("--faults close-port", 2),
        ("--faults clone-node", 2),
        ("--workload mixed", 1),
    ] {
        let text = chaos(flags, code);
        assert!(
            text.contains("127.0.1.1 127.0.2.1") && text.contains("ifconfig lo0 alias"),
            "{text}"
        );
    }
    chaos("--faults kill --times 1 --rate 50", 0);
}
