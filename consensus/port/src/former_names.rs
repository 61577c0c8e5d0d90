//! The names that release 0bdf069 had for methods and variants. `quorate_core::consensus` has those of types.

use crate::{MembershipError, Status, memory::MemoryCluster};

impl Status {
    /// See [`Status::waiting_for`].
    #[deprecated(since = "0.2.0", note = "renamed to `waiting_for`")]
    #[must_use]
    pub fn awaited(&self) -> String {
        self.waiting_for()
    }
}

impl MembershipError {
    /// Constructs [`MembershipError::Rejected`].
    #[deprecated(since = "0.2.0", note = "renamed to `Rejected`")]
    #[expect(non_snake_case, reason = "stands for a variant")]
    #[must_use]
    pub fn Refused(reason: String) -> Self {
        Self::Rejected(reason)
    }
}

impl MemoryCluster {
    /// See [`MemoryCluster::lose_responses`].
    #[deprecated(since = "0.2.0", note = "renamed to `lose_responses`")]
    pub fn lose_replies(&self, count: u32) {
        self.lose_responses(count);
    }
}
