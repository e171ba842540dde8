//! Three idle nodes that only exchange Kontiki's heartbeats: Raft's every 60 ms, and each broker's every 100 ms.
//!
//! Each node is one thread with one timer. CPU time is the mean of the two followers, and that of the controller.

use std::io;
use std::net::TcpListener;
use std::thread;
use std::time::{Duration, Instant};

use crate::system::thread_cpu;
use crate::wire::{Links, frames, header, pair};

const NAME: &str = "idle, 3-node";
const LENGTH: Duration = Duration::from_secs(10);
const RAFT_HEARTBEAT: Duration = Duration::from_millis(60);
const BROKER_HEARTBEAT: Duration = Duration::from_millis(100);
/// The values of a frame's operation field: a heartbeat, or the reply to one.
const CALL: usize = 0;
const REPLY: usize = 1;

/// Runs and prints the idle benchmark if its name contains `wanted`. Returns the number of rows printed.
pub(crate) fn run(wanted: &str) -> io::Result<usize> {
    if !NAME.contains(wanted) {
        return Ok(0);
    }
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let [(to_first, first), (to_second, second)] = [pair(&listener)?, pair(&listener)?];
    let nodes = [
        (Links::new(vec![to_first, to_second])?, 2, RAFT_HEARTBEAT),
        (Links::new(vec![first])?, 1, BROKER_HEARTBEAT),
        (Links::new(vec![second])?, 1, BROKER_HEARTBEAT),
    ];
    let threads =
        nodes.map(|(links, peers, period)| thread::spawn(move || beat(links, peers, period)));
    // The sockets stay open until all threads have ended.
    let [controller, first, second] = threads.map(|it| it.join().expect("no panic"));
    let (controller, followers) = (controller?.0, f64::midpoint(first?.0, second?.0));
    println!(
        "{NAME:40}{controller:7.2}% of a core on the controller, {followers:.2}% on the others"
    );
    Ok(1)
}

/// Sends a heartbeat to every peer once per `period`, and answers theirs. Returns the CPU usage in percent of a
/// core.
fn beat(mut links: Links, peers: usize, period: Duration) -> io::Result<(f64, Links)> {
    let (start, before, mut buffer) = (Instant::now(), thread_cpu()?, [0; 4096]);
    let mut due = start + period;
    while due < start + LENGTH {
        for link in links.epoll.wait(Some(due.saturating_duration_since(Instant::now())))? {
            let bytes = links.read(link, &mut buffer)?.ok_or(io::ErrorKind::UnexpectedEof)?;
            for _ in frames(bytes).filter(|frame| header(frame)[2] == CALL) {
                links.acknowledge(link, REPLY);
            }
        }
        if due <= Instant::now() {
            (0..peers).for_each(|peer| links.acknowledge(peer, CALL));
            due += period;
        }
        links.flush()?;
    }
    Ok(((thread_cpu()? - before).div_duration_f64(start.elapsed()) * 100.0, links))
}
