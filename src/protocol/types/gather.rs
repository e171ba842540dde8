//! Builds B-trees from iterators with less machine code.
//!
//! `collect` into a `BTreeMap` or `BTreeSet` sorts first, and so compiles a stable sort for every call.

pub trait Gather: Iterator + Sized {
    /// Like `collect`, but inserts the items one by one.
    fn gather<C: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> C {
        let mut all = C::default();
        all.extend(self);
        all
    }
}

impl<I: Iterator> Gather for I {}
