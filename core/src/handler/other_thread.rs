//! Builds large responses on pooled threads, so that the other connections of a network thread do not wait for them.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use quorate_protocol::apis::ApiKey;
use tokio::sync::Semaphore;

/// Limits the threads and the memory of one API: DescribeConfigs takes about 20 kB for each topic.
const RESPONSES_MAX: usize = 2;

/// The permits for responses that are being built. Each API has its own, so that Metadata does not wait for a slow admin request.
#[derive(Default)]
pub(super) struct LargeResponses(Mutex<BTreeMap<ApiKey, Arc<Semaphore>>>);

impl LargeResponses {
    pub(super) fn permits(&self, api: ApiKey) -> Arc<Semaphore> {
        self.0.lock().entry(api).or_insert_with(|| Arc::new(Semaphore::new(RESPONSES_MAX))).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_protocol::bodies::{DescribeLogDirsRequest, MetadataRequest};

    use super::*;
    use crate::{
        handler::testing::{Bench, Peer},
        metadata::image::DurabilityLevel,
    };

    #[tokio::test(start_paused = true)]
    async fn large_responses_wait_only_for_those_of_their_own_api() {
        let bench = Bench::with_partitions(DurabilityLevel::Synced, &[1], 2000);
        let occupy = |api| {
            bench.handlers.large_responses.permits(api).try_acquire_many_owned(RESPONSES_MAX as u32).unwrap()
        };
        let clock = &bench.handlers.broker.runtime.clock;
        let (all_topics, log_dirs) =
            (MetadataRequest::default().with_topics(None), DescribeLogDirsRequest::default());
        let responses = async || {
            let [mut first, mut second] = [(); 2].map(|()| Peer::connect(&bench.handlers, "PLAINTEXT"));
            let metadata = clock.timeout(Duration::from_secs(1), first.call(&all_topics, 12)).await;
            let described = clock.timeout(Duration::from_secs(1), second.call(&log_dirs, 4)).await;
            (metadata.ok().map(|response| response.topics[0].partitions.len()), described.is_ok())
        };
        let occupied = occupy(ApiKey::DESCRIBE_LOG_DIRS);
        assert_eq!(responses().await, (Some(2001), false));
        drop(occupied);
        let _occupied = occupy(ApiKey::METADATA);
        assert_eq!(responses().await, (None, true));
    }
}
