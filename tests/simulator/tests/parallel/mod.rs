//! Spreads simulations over all cores. Each runs in one thread.

use std::thread::{self, available_parallelism};

use parking_lot::Mutex;

/// Returns the results in the order of their completion.
pub(crate) fn map<T, R: Send>(items: impl Iterator<Item = T> + Send, work: impl Fn(T) -> R + Sync) -> Vec<R> {
    let (items, results) = (Mutex::new(items), Mutex::new(Vec::new()));
    let next = || items.lock().next();
    thread::scope(|scope| {
        for _ in 0..available_parallelism().map_or(1, usize::from) {
            scope
                .spawn(|| std::iter::from_fn(next).map(&work).for_each(|result| results.lock().push(result)));
        }
    });
    results.into_inner()
}
