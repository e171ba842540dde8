//! The simulator's object store, which replaces the bucket named by `remote.storage.url`.

use std::cell::RefCell;
use std::sync::Arc;

use super::Store;

thread_local! {
    static STORE: RefCell<Option<Arc<dyn Store>>> = const { RefCell::new(None) };
}

/// Sets the simulated object store of all nodes on this thread.
pub fn install(store: Option<Arc<dyn Store>>) {
    STORE.set(store);
}

pub(super) fn installed() -> Option<Arc<dyn Store>> {
    STORE.with_borrow(Clone::clone)
}
