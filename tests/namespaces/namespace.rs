//! Network namespaces that exist for the length of a test. They have no link to the host's network.

use std::ffi::c_int;
use std::fs::File;
use std::os::fd::AsRawFd;
use std::process::Command;

use tokio::runtime::{Builder, Runtime};

const CLONE_NEWNET: c_int = 0x4000_0000;

#[allow(unsafe_code, reason = "the standard library has no setns; it takes no pointers")]
unsafe extern "C" {
    safe fn setns(descriptor: c_int, kind: c_int) -> c_int;
}

#[derive(Debug)]
pub(crate) struct Namespace {
    name: String,
}

impl Namespace {
    pub(crate) fn create(purpose: &str) -> Self {
        let name = format!("kontiki-{}-{purpose}", std::process::id());
        ip(&format!("netns add {name}"));
        let created = Self { name };
        ip(&format!("-n {} link set lo up", created.name));
        created
    }

    /// Joins two namespaces with a /24 network of their own.
    pub(crate) fn link(&self, device: &str, address: &str, other: &Self, other_address: &str) {
        let (here, there) = (&self.name, &other.name);
        ip(&format!("-n {here} link add {device} type veth peer name uplink netns {there}"));
        for (name, device, address) in [(here, device, address), (there, "uplink", other_address)] {
            ip(&format!("-n {name} address add {address}/24 dev {device}"));
            ip(&format!("-n {name} link set {device} up"));
        }
    }

    /// Moves the calling thread into this namespace. Processes that the thread starts inherit it.
    pub(crate) fn enter(&self) {
        enter(&self.name);
    }

    /// Builds a Tokio runtime whose spawned tasks run in this namespace.
    pub(crate) fn runtime(&self) -> Runtime {
        let name = self.name.clone();
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).on_thread_start(move || enter(&name));
        builder.enable_all().build().expect("a runtime")
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["netns", "delete", &self.name]).status();
    }
}

fn enter(name: &str) {
    let file = File::open(format!("/var/run/netns/{name}")).expect("the namespace exists");
    assert_eq!(setns(file.as_raw_fd(), CLONE_NEWNET), 0, "{}", std::io::Error::last_os_error());
}

fn ip(arguments: &str) {
    let status = Command::new("ip").args(arguments.split(' ')).status().expect("needs iproute2");
    assert!(status.success(), "`ip {arguments}` failed; this test needs root");
}
