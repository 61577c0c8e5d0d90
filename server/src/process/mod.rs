//! This process in its operating system: limits, memory, user, parent, children and exit code.

pub(crate) mod decoder;
pub(crate) mod descriptors;
pub(crate) mod exit;
pub(crate) mod heap;
pub(crate) mod parent_death;
pub(crate) mod user;
