//! `kontiki backup` and `kontiki restore`, between real nodes.

mod directory;
mod golden;
mod increments;
#[path = "../../upgrade/kafka.rs"]
mod kafka;
mod load;
mod site;
mod writers;
