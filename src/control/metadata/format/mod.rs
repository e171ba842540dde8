//! The stored and sent layouts of the format levels, and their conversions.

pub mod level_8;
