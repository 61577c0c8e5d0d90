//! The times in which the responses of Produce and Fetch are written to their sockets.

use std::time::Duration;

use quorate_protocol::apis::ApiKey;

use crate::metrics::Histogram;

#[derive(Default)]
pub(super) struct SendTimes {
    produce: Histogram,
    consumer_fetch: Histogram,
    follower_fetch: Histogram,
}

/// The responses in one write, which all have its duration.
#[derive(Clone, Copy, Default)]
pub(super) struct SentResponses {
    produces: usize,
    fetches: usize,
}

impl SentResponses {
    pub(super) fn add(&mut self, key: Option<ApiKey>) {
        self.produces += usize::from(key == Some(ApiKey::PRODUCE));
        self.fetches += usize::from(key == Some(ApiKey::FETCH));
    }
}

impl SendTimes {
    pub(super) fn of(&self, key: ApiKey, is_to_node: bool) -> Option<&Histogram> {
        match key {
            ApiKey::PRODUCE => Some(&self.produce),
            ApiKey::FETCH => Some(self.fetch(is_to_node)),
            _ => None,
        }
    }

    pub(super) fn record(&self, sent: SentResponses, is_to_node: bool, duration: Duration) {
        (0..sent.produces).for_each(|_| self.produce.record(duration));
        (0..sent.fetches).for_each(|_| self.fetch(is_to_node).record(duration));
    }

    fn fetch(&self, is_to_node: bool) -> &Histogram {
        if is_to_node { &self.follower_fetch } else { &self.consumer_fetch }
    }
}
