//! The crate `quorate_consensus` at its path in release 0bdf069, with the names of that release.

#[deprecated(since = "0.2.0", note = "renamed to `quorate_consensus::ConsensusHandle`")]
pub use quorate_consensus::ConsensusHandle as Running;
#[deprecated(since = "0.2.0", note = "renamed to `quorate_consensus::catch_panic`")]
pub use quorate_consensus::catch_panic as guarded;
pub use quorate_consensus::*;

#[deprecated(since = "0.2.0", note = "renamed to `quorate_consensus::BootstrapStatus`")]
pub type Founding = BootstrapStatus;

pub mod activation {
    pub use quorate_consensus::activation::*;

    #[deprecated(since = "0.2.0", note = "renamed to `quorate_consensus::activation::ApplyProgress`")]
    pub type Applied = ApplyProgress;

    #[deprecated(since = "0.2.0", note = "renamed to `quorate_consensus::activation::RoleChanges`")]
    pub type Roles = RoleChanges;
}
