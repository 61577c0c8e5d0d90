//! The pages, a module for each subject.

mod access;
mod acls;
mod configs;
mod consensus;
mod groups;
mod list;
mod mirrors;
mod overview;
mod paced;
mod preview;
mod quotas;
mod reassignments;
mod recent;
mod records;
mod replicas;
mod runbook;
mod tiers;
mod topic_heading;
mod topics;
mod traffic;
mod transactions;
mod users;

use crate::route::Route;

pub(crate) const ROUTES: &[&[Route]] = &[
    acls::ROUTES,
    configs::ROUTES,
    consensus::ROUTES,
    groups::ROUTES,
    mirrors::ROUTES,
    overview::ROUTES,
    quotas::ROUTES,
    reassignments::ROUTES,
    records::ROUTES,
    runbook::ROUTES,
    topics::ROUTES,
    transactions::ROUTES,
    users::ROUTES,
];
