//! Switches of the planted bugs.

use std::cell::Cell;

use crate::metadata::version::{FEATURE, IMPLIED_FEATURES, MIRROR_VERSION, MetadataVersion};

include!(concat!(env!("OUT_DIR"), "/bugs.rs"));

thread_local! {
    static ACTIVE: Cell<Option<Bug>> = const { Cell::new(None) };
    static HELD: Cell<Option<MetadataVersion>> = const { Cell::new(None) };
}

/// Activates a bug in this thread, or none.
pub fn plant(bug: Option<Bug>) {
    ACTIVE.set(bug);
}

/// Returns whether this bug is active.
#[must_use]
pub fn is_planted(bug: Bug) -> bool {
    ACTIVE.get() == Some(bug)
}

/// Returns whether any bug is active.
#[must_use]
pub fn any() -> bool {
    ACTIVE.get().is_some()
}

/// Makes the clusters of this thread begin as those of the release with this metadata version.
pub fn begin_at(version: Option<MetadataVersion>) {
    HELD.set(version);
}

pub(crate) fn initial_feature(feature: (&'static str, u32)) -> Option<(&'static str, u32)> {
    match HELD.get() {
        None => Some(feature),
        Some(held) if feature.0 == FEATURE => Some((FEATURE, held.level())),
        Some(held) => {
            let is_later =
                IMPLIED_FEATURES.iter().any(|(since, implied)| *implied == feature && *since > held);
            (!is_later && feature != MIRROR_VERSION).then_some(feature)
        }
    }
}
