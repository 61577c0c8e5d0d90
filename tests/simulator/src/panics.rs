//! Records the panics in a run. The runtime only ends the task that has panicked, and a later restart of its node would hide that.

use std::{cell::RefCell, panic, sync::Once};

use crate::{Violation, invariants::asserts};

const INVARIANT: u32 = 76;

thread_local! {
    static FIRST: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Begins a run in this thread.
pub(crate) fn watch() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            FIRST.set(FIRST.take().or_else(|| Some(panic.to_string())));
            print(panic);
        }));
    });
    FIRST.set(None);
}

/// Returns the first panic of the run.
pub(crate) fn violation() -> Option<Violation> {
    FIRST.take().filter(|_| asserts(INVARIANT)).map(|what| Violation { invariant: INVARIANT, what })
}
