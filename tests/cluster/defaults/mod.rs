//! Tests that default settings give no loss, leak or false success.

mod access;
mod groups;
mod links;
mod losses;
mod ports;
mod records;
mod verdicts;
