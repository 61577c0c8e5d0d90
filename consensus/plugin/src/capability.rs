//! The capabilities that a backend declares.

/// A capability, as a bit of the table's `capabilities`. The broker rejects operations that need an undeclared one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u64)]
pub enum Capability {
    /// All voters of a new cluster bootstrap it together.
    Bootstrap = 1 << 0,
    /// The nodes vote: a leader needs a majority of them.
    Votes = 1 << 1,
    /// A leader that shuts down or resigns transfers its leadership.
    LeadershipTransfer = 1 << 2,
    /// A node that was cut off does not disrupt a healthy leader when it returns.
    PreVote = 1 << 3,
    /// A node keeps files in its directory, `folder` in its configuration.
    Folder = 1 << 4,
    /// The quorum is external.
    External = 1 << 5,
    /// Voters can be added and removed.
    Membership = 1 << 6,
}

impl Capability {
    /// All capabilities.
    pub const ALL: [Self; 7] = [
        Self::Bootstrap,
        Self::Votes,
        Self::LeadershipTransfer,
        Self::PreVote,
        Self::Folder,
        Self::External,
        Self::Membership,
    ];

    /// The bit in `capabilities`.
    #[must_use]
    pub const fn bit(self) -> u64 {
        self as u64
    }

    /// The name in reports and configuration files.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Bootstrap => "bootstrap",
            Self::Votes => "votes",
            Self::LeadershipTransfer => "leadership-transfer",
            Self::PreVote => "pre-vote",
            Self::Folder => "folder",
            Self::External => "external",
            Self::Membership => "membership",
        }
    }
}
