//! Disks that fail under a cluster of three real processes: power loss, errors, a file system that became read-only, a
//! full one, one that hangs. Needs root and loop devices; `make test-disk`.
//!
//! Each node has an ext4 or XFS of its own. The faults are those of the kernel, not of a shim; where this machine cannot do one
//! of them, the test fails.

#![allow(dead_code, unused_imports, reason = "the harness has more than these scenarios need")]

#[path = "../support/harness/mod.rs"]
mod harness;
#[path = "../support/workload/mod.rs"]
mod workload;

mod disks;
#[path = "../../src/testbed/chaos/volume.rs"]
mod volume;

mod failing;
mod frozen;
mod frozen_directory;
mod full;
mod greedy;
mod power;
// Saturates the machine for as long as it is told: `make quiet-run`.
#[cfg(feature = "long-tests")]
mod quiet;
mod relief;
mod set_aside;

/// These tests are never skipped.
const POSSIBLE: &str = "this machine can do it, as root";
