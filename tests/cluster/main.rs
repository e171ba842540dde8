//! The cluster as its users meet it: three real processes, real sockets, real kills.
//!
//! `harness` starts nodes from the built binary and signals them; `workload` writes numbered records through our client
//! and checks what can be read back. A scenario disturbs the one while the other runs, and waits for conditions with
//! generous deadlines, never for time to pass. Logs of a failed scenario are kept, and their place is printed.

mod fake_bucket;
#[path = "../support/harness/mod.rs"]
mod harness;
#[path = "../support/mock_registry.rs"]
mod mock_registry;
mod observability;
#[cfg(target_os = "linux")]
mod shim;
#[path = "../support/workload/mod.rs"]
mod workload;

mod acls;
mod added_partitions;
mod admin_views;
mod applications;
mod audited;
mod backup;
mod bad_input;
mod bad_start;
mod bench;
mod chaos;
mod chaos_mishaps;
mod chaos_mixed;
mod chaos_partial;
mod commands;
mod consume;
mod contents;
mod control;
mod defaults;
#[cfg(all(target_os = "linux", feature = "long-tests"))]
mod descriptors;
mod dev;
mod dev_secure;
#[cfg(target_os = "linux")]
mod environment;
mod failover;
#[cfg(feature = "long-tests")]
mod growth;
mod http_api;
mod identity;
mod isolated_broker;
mod journal;
#[cfg(target_os = "linux")]
mod limits;
mod link;
mod listeners;
mod log_paths;
mod lost_files;
mod majority;
#[cfg(target_os = "linux")]
mod metadata_disk;
#[cfg(target_os = "linux")]
mod network;
mod one_bad_file;
mod operations;
mod outcomes;
mod packaging;
mod produce_input;
mod patterns;
mod prefix_limits;
mod quotas;
mod readme;
mod recovery;
mod replica_streams;
mod restart;
mod review;
mod roles;
mod safe_to_stop;
mod schemas;
mod search;
mod security_mistakes;
mod settings;
mod slips;
mod sso;
mod stale_disk;
mod stalling_controller;
mod tier;
mod tls;
mod tools;
mod topics;
mod truthful;
mod undelete;
mod usage;
mod users;
#[cfg(target_os = "linux")]
mod workstation;
