//! `kontiki backup` and `kontiki restore`, between real nodes.

mod directory;
mod golden;
mod increments;
mod load;
mod site;
mod writers;
