//! Tests of `kontiki backup` and `kontiki restore` with real nodes.

mod bucket;
mod defaults;
mod directory;
mod golden;
mod groups;
mod increments;
mod limits;
mod load;
mod renamed;
mod site;
mod store_rules;
mod writers;
