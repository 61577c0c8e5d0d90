//! The time of the last Fetch request from each broker that keeps a fetch session with this one for
//! [first records](super::first_records). A dormant follower sends no other sign of life.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::{ids::NodeId, runtime::Moment};

#[derive(Default)]
pub struct FollowerContacts(Mutex<BTreeMap<NodeId, Moment>>);

impl FollowerContacts {
    /// Sets the brokers that keep a fetch session. The time of an added one begins `now`, because it has yet to connect.
    pub fn set_brokers(&self, brokers: impl Iterator<Item = NodeId>, now: Moment) {
        let mut contacts = self.0.lock();
        *contacts = brokers.map(|node| (node, contacts.get(&node).copied().unwrap_or(now))).collect();
    }

    /// Records a Fetch request.
    pub fn record(&self, node: NodeId, now: Moment) {
        self.0.lock().entry(node).and_modify(|contact| *contact = now);
    }

    /// Returns `None` for a broker that need not keep a fetch session.
    #[must_use]
    pub fn last(&self, node: NodeId) -> Option<Moment> {
        self.0.lock().get(&node).copied()
    }
}
