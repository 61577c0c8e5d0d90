//! Invariant 59: the target grants no more than the source has granted, and the name of a source is never a path. The logins of
//! sources do not enter the simulated code: a node gets only a network for each.

use std::{collections::BTreeSet, net::Ipv4Addr};

use quorate_consensus::LogIndex;
use quorate_core::{
    metadata::{
        Image,
        security::{Operation, ResourceType},
    },
    security::{Principal, authorizer::Authorizer},
};

use crate::{
    Violation,
    invariants::ensure,
    mirrors::{Side, State},
    topics::{LEDGER, ORDERS},
};

/// The users whose ACLs change in the east during the run.
pub(crate) const GUESTS: [&str; 3] = ["guest0", "guest1", "guest2"];

/// A user who may read a topic.
type Grant = (&'static str, &'static str);

/// State of the check.
#[derive(Default)]
pub(super) struct Observed {
    granted: BTreeSet<Grant>,
    versions: [LogIndex; 2],
}

pub(super) fn check(State { clusters, observed, .. }: &mut State) -> Result<(), Violation> {
    let images = Side::BOTH.map(|side| &*clusters.of(side).image);
    let versions = images.map(|image| image.security.version);
    if std::mem::replace(&mut observed.access.versions, versions) == versions {
        return Ok(());
    }
    let [east, west] = images.map(grants);
    observed.access.granted.extend(east);
    let excess = west.iter().find(|grant| !observed.access.granted.contains(*grant));
    ensure!(59, excess.is_none(), "the west permits {excess:?} to read, which the east never has");
    if !west.is_empty() {
        observed.record_event("copied ACLs");
    }
    Ok(())
}

fn grants(image: &Image) -> Vec<Grant> {
    let is_granted = |(user, topic): &Grant| {
        let (user, topic) = (Principal::user(user), (ResourceType::Topic, *topic));
        let address = Ipv4Addr::LOCALHOST.into();
        Authorizer::new("", false)
            .decide(&image.security.acls, &user, address, Operation::Read, topic)
            .is_allowed()
    };
    GUESTS
        .into_iter()
        .flat_map(|user| [(user, ORDERS.name), (user, LEDGER.name)])
        .filter(is_granted)
        .collect()
}

/// A server makes the name of a file of what a node asks it to open.
pub(crate) fn check_source_name(name: &str) -> Result<(), Violation> {
    ensure!(59, !name.contains(['/', '.']), "a node opens the source {name:?}");
    Ok(())
}
