//! The time of the last Fetch request from each broker that keeps a fetch session with this one for
//! [first records](super::first_records). A dormant follower sends no other sign of life.

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::ArcSwap;

use super::last_request::LastRequest;
use crate::{ids::NodeId, runtime::Moment};

#[derive(Default)]
pub struct FollowerContacts(ArcSwap<BTreeMap<NodeId, LastRequest>>);

impl FollowerContacts {
    /// Sets the brokers that keep a fetch session. The time of an added one begins `now`, because it has yet to connect.
    pub fn set_brokers(&self, brokers: impl Iterator<Item = NodeId>, now: Moment) {
        let before = self.0.load();
        let contact = |node| before.get(&node).cloned().unwrap_or_else(|| LastRequest::new(now));
        self.0.store(Arc::new(brokers.map(|node| (node, contact(node))).collect()));
    }

    /// Records a Fetch request.
    pub fn record(&self, node: NodeId, now: Moment) {
        if let Some(contact) = self.0.load().get(&node) {
            contact.record(now);
        }
    }

    /// Returns `None` for a broker that need not keep a fetch session.
    #[must_use]
    pub fn last(&self, node: NodeId) -> Option<Moment> {
        self.0.load().get(&node).map(LastRequest::arrived_at)
    }
}
