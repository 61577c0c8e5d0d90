//! The names that release 0bdf069 had for the capabilities in `export_consensus!`.
#![expect(non_upper_case_globals, reason = "the constants stand for variants")]

use crate::Capability;

impl Capability {
    /// See [`Capability::Bootstrap`].
    #[deprecated(since = "0.2.0", note = "renamed to `Bootstrap`")]
    pub const Founders: Self = Self::Bootstrap;

    /// See [`Capability::LeadershipTransfer`].
    #[deprecated(since = "0.2.0", note = "renamed to `LeadershipTransfer`")]
    pub const HandOver: Self = Self::LeadershipTransfer;
}
