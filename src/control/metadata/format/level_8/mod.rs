//! What format levels 1 to 8 store and send in another form than the code uses.

pub mod reasons;
#[cfg(test)]
mod reasons_test;
