//! The entries of the navigation.

/// The entry of the navigation that a page belongs to.
#[derive(Clone, Copy, PartialEq)]
pub enum Section {
    Overview,
    Consensus,
    Mirrors,
    Topics,
    Reassignments,
    Groups,
    Transactions,
    Users,
    Acls,
    Quotas,
}

impl Section {
    pub(super) const MENU: [(&str, &[Self]); 3] = [
        ("Cluster", &[Self::Overview, Self::Consensus, Self::Mirrors]),
        ("Data", &[Self::Topics, Self::Reassignments, Self::Groups, Self::Transactions]),
        ("Access", &[Self::Users, Self::Acls, Self::Quotas]),
    ];

    /// The label and the path.
    pub(super) fn link(self) -> (&'static str, &'static str) {
        match self {
            Self::Overview => ("Overview", "/"),
            Self::Consensus => ("Consensus", "/consensus"),
            Self::Mirrors => ("Mirrors", "/mirrors"),
            Self::Topics => ("Topics", "/topics"),
            Self::Reassignments => ("Reassignments", "/reassignments"),
            Self::Groups => ("Groups", "/groups"),
            Self::Transactions => ("Transactions", "/transactions"),
            Self::Users => ("Users", "/users"),
            Self::Acls => ("ACLs", "/acls"),
            Self::Quotas => ("Quotas", "/quotas"),
        }
    }

    /// An SVG path on a grid of 20 by 20.
    pub(super) fn icon(self) -> &'static str {
        match self {
            Self::Overview => "M2 11h4l2-7 4 12 2-5h4",
            Self::Consensus => {
                "M10 2a2.5 2.5 0 1 0 .01 0M4 12a2.5 2.5 0 1 0 .01 0M16 12a2.5 2.5 0 1 0 .01 0\
                 M8.5 7l-3 5M11.5 7l3 5M7 14.5h6"
            }
            Self::Mirrors => "M10 2v16M7 5v10H2zM13 5v10h5z",
            Self::Topics => "M3 5h10m3 0h1M3 10h5m3 0h1M3 15h8m3 0h1",
            Self::Reassignments => "M3 6h14l-3-3M17 14H3l3 3",
            Self::Groups => "M2 10h16M6 10c5 0 3-6 8-6h4M6 10c5 0 3 6 8 6h4",
            Self::Transactions => "M6 3H3v14h3M14 3h3v14h-3M7 10l2 3 4-6",
            Self::Users => "M10 3a3 3 0 1 0 .01 0M4 17c0-6 12-6 12 0",
            Self::Acls => "M4 9h12v8H4zM7 9V6a3 3 0 0 1 6 0v3M10 12v2",
            Self::Quotas => "M3 16a8 8 0 1 1 14 0M10 13l3-4",
        }
    }
}
