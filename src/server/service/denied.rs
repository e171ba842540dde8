//! Per-item denials: removes the denied items of a request, and puts their errors back among the results.

/// The original positions and the errors of the items that were denied and removed from a request. Allocates only if an
/// item was removed.
#[derive(Debug)]
pub(super) struct Denied<E>(Vec<(usize, E)>);

impl<E> Denied<E> {
    pub(super) fn none() -> Self {
        Self(Vec::new())
    }

    /// Removes the request items that fail `check`, and returns their positions and errors.
    pub(super) fn remove<T>(
        items: &mut Vec<T>,
        mut check: impl FnMut(&mut T) -> Result<(), E>,
    ) -> Self {
        let (mut denied, mut position) = (Vec::new(), 0);
        items.retain_mut(|item| {
            let checked = check(item).map_err(|error| denied.push((position, error)));
            position += 1;
            checked.is_ok()
        });
        Self(denied)
    }

    pub(super) fn items(&self) -> &[(usize, E)] {
        &self.0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Inserts the errors of the removed items into `results`, which covers the remaining items, to give
    /// one result per original item.
    pub(super) fn merge<R>(self, results: Vec<Result<R, E>>) -> Vec<Result<R, E>> {
        self.merge_with(results, Err)
    }

    /// Like [`Denied::merge`], for response rows that carry their own error code. `row` builds the row of
    /// a removed item.
    pub(super) fn merge_with<R>(self, rows: Vec<R>, row: impl Fn(E) -> R) -> Vec<R> {
        if self.is_empty() {
            return rows;
        }
        let mut merged = Vec::with_capacity(rows.len() + self.0.len());
        let mut rows = rows.into_iter();
        for (position, error) in self.0 {
            merged.extend(rows.by_ref().take(position - merged.len()));
            merged.push(row(error));
        }
        merged.extend(rows);
        merged
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_the_order_of_the_request() {
        for mask in 0..32 {
            let result = |item: u32| if mask & (1 << item) == 0 { Ok(item) } else { Err(item) };
            let mut items: Vec<u32> = (0..5).collect();
            let denied = Denied::remove(&mut items, |item| result(*item).map(drop));
            let merged = denied.merge(items.into_iter().map(Ok).collect());
            assert_eq!(merged, (0..5).map(result).collect::<Vec<_>>());
        }
    }
}
