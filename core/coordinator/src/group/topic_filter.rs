//! The topics that a member may subscribe to by regular expression.

use std::{fmt, sync::Arc};

/// Selects the topics that a member may describe. The default selects all.
#[derive(Clone, Default)]
pub struct TopicFilter {
    key: String,
    permits: Option<Arc<Predicate>>,
}

type Predicate = dyn Fn(&str) -> bool + Send + Sync;

impl TopicFilter {
    /// Filters with equal keys must select the same topics.
    pub fn new(key: String, permits: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { key, permits: Some(Arc::new(permits)) }
    }

    pub(super) fn permits(&self, topic: &str) -> bool {
        self.permits.as_ref().is_none_or(|permits| permits(topic))
    }

    pub(super) fn is_restricted(&self) -> bool {
        self.permits.is_some()
    }
}

impl PartialEq for TopicFilter {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key && self.is_restricted() == other.is_restricted()
    }
}

impl Eq for TopicFilter {}

impl fmt::Debug for TopicFilter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("TopicFilter").field(&self.key).finish()
    }
}
