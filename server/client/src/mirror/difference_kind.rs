//! The kinds of differences between two clusters that an operator can accept.

use clap::ValueEnum;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
#[non_exhaustive]
pub enum DifferenceKind {
    /// Topics stay behind
    Topics,
    /// Records stay behind, or deleted keys return
    Records,
    /// Offsets of groups stay behind, or are lowered
    Offsets,
    /// The configs of a topic delete records earlier
    Configs,
    /// A topic has fewer replicas, a lower min.insync.replicas, or unclean elections
    Replication,
    /// Users gain permissions
    Access,
    /// The brokers expire the offsets of groups earlier
    Settings,
}

impl DifferenceKind {
    /// Returns its value in `--accept`.
    #[must_use]
    pub fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }
}
