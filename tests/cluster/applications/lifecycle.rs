//! Tests of `kontiki dev` clusters that start and end with a command, or run detached.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};

use super::{dev, scenario};
use crate::harness::{eventually, request};

#[test]
fn a_command_gets_its_own_cluster_and_passes_on_its_code() {
    scenario(
        "--nodes 1",
        r#"
same "$KAFKA_BOOTSTRAP_SERVERS" "$KONTIKI_BOOTSTRAP"
same "$(kontiki dev --nodes 1 -- cat <<<input)" input
ends 7 killed kontiki dev --nodes 1 -- sh -c 'echo $KONTIKI_DEV_DATA >data; kontiki dev kill 1; exit 7'
test ! -e "$(cat data)"
ends 0 running kontiki dev status
ends 127 'cannot run' kontiki dev --nodes 1 -- no-such-program
"#,
    );
}

#[test]
fn a_detached_cluster_runs_until_down() {
    scenario(
        "--nodes 1",
        r#"
start() { kontiki dev --detach --nodes 1 --base-port 0 --data data --output json | cut -d '"' -f 4; }
KONTIKI_BOOTSTRAP=$(start)
kontiki topic create t
ends 1 'already' kontiki dev --detach --data data
ends 0 stopped kontiki dev down --data data
ends 3 '' kontiki dev status --data data
"#,
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_reaches_the_command_and_leaves_no_process() {
    for (signal, code) in [(Signal::TERM, Some(9)), (Signal::KILL, None)] {
        let directory = tempfile::tempdir().unwrap();
        let script = "trap 'exit 9' TERM; $(command -v setsid) sh -c 'echo ${KONTIKI_BOOTSTRAP##*:}; sleep 200 && echo left' & wait";
        let mut child = dev(directory.path(), "--nodes 1", script)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let (mut out, mut port, mut rest) =
            (BufReader::new(child.stdout.take().unwrap()), String::new(), String::new());
        out.read_line(&mut port).unwrap();
        kill_process(Pid::from_child(&child), signal).unwrap();
        assert_eq!(child.wait().unwrap().code(), code);
        out.read_to_string(&mut rest).unwrap();
        assert_eq!(rest, "");
        let admin_port = port.trim().parse::<u16>().unwrap() + 200;
        eventually("the node has ended", || {
            std::future::ready(
                request(admin_port, "GET", "/healthz", None).err().ok_or_else(String::new),
            )
        })
        .await;
    }
}
