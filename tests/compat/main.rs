//! What Kafka's clients rely on, over the wire against a node in this process. Real clients: `make compat`.

mod admin_answers;
mod controller_listener;
mod edge_values;
mod field_reports;
mod followers;
mod missing_listener;
mod offset_commit;
mod quorum;
mod quotas;
mod share_groups;
mod streams_groups;
mod wire;
