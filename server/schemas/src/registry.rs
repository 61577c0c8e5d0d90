//! A client of schema registries with Confluent's REST API. It only reads.
//!
//! A query runs in a task of its own, so concurrent searches share it, and its result is cached even if they end before it.
//! After an outage, queries fail at once. At an interval, one of them probes the registry.

mod cache;
mod config;
mod failure;
mod http;
mod keys;
mod login;
mod query;
mod url;

use std::{collections::HashMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Moment, TaskScope};
use tokio::sync::watch;

pub use self::config::RegistryConfig;
pub(crate) use self::{
    cache::Registered,
    failure::{Failure, FailureKind},
    query::Query,
};
use self::{
    cache::{Cache, Outcome},
    http::RestClient,
};

const QUERIES_IN_FLIGHT_MAX: usize = 64;
/// A schema with all its references may take as long as this many requests that time out.
const TIMEOUTS_PER_QUERY: u32 = 6;
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// Enough for a registry that has recovered.
const SHORT_WAIT: Duration = Duration::from_millis(250);

pub(crate) struct Registry {
    client: RestClient,
    state: Mutex<State>,
}

/// The time for which a caller waits for a registry that has had an outage.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    Full,
    /// Only the caller that starts a probe waits, and briefly.
    Short,
}

#[derive(Default)]
struct State {
    cache: Cache,
    in_flight: HashMap<Query, Pending>,
    outage: Option<Outage>,
}

struct Outage {
    failure: Failure,
    next_probe: Moment,
}

type Pending = watch::Receiver<Option<Outcome>>;

impl Registry {
    pub(crate) fn new(config: RegistryConfig) -> Self {
        Self { client: RestClient::new(config), state: Mutex::default() }
    }

    pub(crate) fn urls(&self) -> String {
        self.client.config.servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn cached(&self, query: &Query) -> Option<Outcome> {
        self.state.lock().cache.get(query, Clock::system().now())
    }

    /// Returns the cached result, or else loads the schema.
    pub(crate) async fn find(self: &Arc<Self>, query: &Query, wait: Wait) -> Outcome {
        let (pending, outage) = {
            let (state, now) = (&mut *self.state.lock(), Clock::system().now());
            if let Some(outcome) = state.cache.get(query, now) {
                return outcome;
            }
            let is_probing = state.in_flight.values().any(is_running);
            if let Some(outage) = &state.outage
                && (now < outage.next_probe || (wait == Wait::Short && is_probing))
            {
                return Err(outage.failure.clone());
            }
            (self.start(state, query)?, state.outage.as_ref().map(|outage| outage.failure.clone()))
        };
        let Some(failure) = outage.filter(|_| wait == Wait::Short) else { return outcome_of(pending).await };
        // The failure of the outage applies unless the probe ends in time.
        Clock::system().timeout(SHORT_WAIT, outcome_of(pending)).await.unwrap_or(Err(failure))
    }

    /// Loads the schema in spite of a cached result or an outage.
    pub(crate) async fn load(self: &Arc<Self>, query: &Query) -> Outcome {
        let pending = self.start(&mut self.state.lock(), query);
        outcome_of(pending?).await
    }

    fn start(self: &Arc<Self>, state: &mut State, query: &Query) -> Result<Pending, Failure> {
        state.in_flight.retain(|_, pending| is_running(pending));
        if let Some(pending) = state.in_flight.get(query) {
            return Ok(pending.clone());
        }
        if state.in_flight.len() >= QUERIES_IN_FLIGHT_MAX {
            return Err(Failure::new(FailureKind::Skipped, "too many requests wait for the schema registry"));
        }
        let (registry, query, (sender, pending)) = (self.clone(), query.clone(), watch::channel(None));
        state.in_flight.insert(query.clone(), pending.clone());
        TaskScope::threaded().spawn(async move {
            let outcome = registry.run(&query).await;
            registry.state.lock().record(query, outcome.clone());
            sender.send_replace(Some(outcome));
        });
        Ok(pending)
    }

    async fn run(&self, query: &Query) -> Outcome {
        let config = &self.client.config;
        let timeout = config.timeout * (TIMEOUTS_PER_QUERY + config.servers.len() as u32);
        Clock::system().timeout(timeout, query.fetch(&self.client)).await.map_err(|_| {
            let reason = format!("the schema registry {} is too slow for {query}", self.urls());
            Failure::new(FailureKind::Outage, reason)
        })?
    }
}

impl State {
    fn record(&mut self, query: Query, outcome: Outcome) {
        let now = Clock::system().now();
        self.in_flight.remove(&query);
        match outcome {
            Err(failure) if failure.kind == FailureKind::Outage => {
                self.outage = Some(Outage { failure, next_probe: now.plus(PROBE_INTERVAL) });
            }
            outcome => {
                self.outage = None;
                self.cache.insert(query, outcome, now);
            }
        }
    }
}

/// The task may have ended with the runtime of its thread.
fn is_running(pending: &Pending) -> bool {
    pending.has_changed().is_ok()
}

async fn outcome_of(mut pending: Pending) -> Outcome {
    let outcome = pending.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
    let interrupted = "the request to the schema registry was interrupted";
    outcome.unwrap_or_else(|| Err(Failure::new(FailureKind::Skipped, interrupted)))
}
