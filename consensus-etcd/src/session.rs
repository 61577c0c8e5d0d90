//! A session: a lease, the registration as a candidate, campaigns, and the leadership while it lasts. A lost session is
//! never resumed: the next one has another token and leads another epoch.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::OptionFuture;
use quorate_consensus::{Epoch, Leader, LogId, ProposeError, runtime::Moment};

use crate::{
    campaign::{Campaign, CampaignResult, Candidate},
    lease::{
        holder::{self, LeaseEnd},
        monitor,
    },
    log_state::LogState,
    proposal::LeaderTerm,
    proposer::{Proposer, ProposerExit},
    shared::{Fence, Shared},
    storage::{
        Compare, Lease, Op, Rejection, StoreError, Txn, TxnResponse,
        keys::Keys,
        records::{CandidateRecord, Heartbeat, LeaderRecord},
    },
};

/// Between attempts of a request that etcd has not responded to.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Between attempts of a request that etcd has rejected.
const REJECTED_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Attempts to write the candidate key while another process changes it.
const REGISTRATION_ATTEMPTS: u32 = 5;
/// Limits the revocation of the lease at a shutdown. After a failed revocation the lease expires by itself.
const REVOKE_TIMEOUT: Duration = Duration::from_millis(300);
/// The longest random pause after a lost campaign, in milliseconds.
const CAMPAIGN_JITTER_MS_MAX: u64 = 30;

/// Completes the queued proposals when the sessions end, even if their task is dropped.
struct CloseQueueOnDrop(Arc<Shared>);

impl Drop for CloseQueueOnDrop {
    fn drop(&mut self) {
        self.0.queue.close(ProposeError::Stopped);
    }
}

/// Runs one session after the other until the backend stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let _close_queue = CloseQueueOnDrop(shared.clone());
    let mut log_state = shared.log_state.subscribe();
    let first = async { log_state.wait_for(Option::is_some).await.ok().and_then(|state| state.clone()) };
    let first = tokio::select! { biased;
        () = shared.stopping() => return,
        first = first => first,
    };
    let previous_leader = first.and_then(|state| shared.previous_leader(&state));
    let (mut resignation, mut abandoned) = (None, None);
    while !shared.is_stopping() {
        let open = async {
            revoke_abandoned(&shared, &mut abandoned).await.ok()?;
            LeaseSession::open(&shared, previous_leader.as_ref(), resignation).await
        };
        let opened = tokio::select! { biased;
            () = shared.stopping() => return,
            opened = open => opened,
        };
        let Some(session) = opened else {
            let pause = shared.runtime.clock.sleep(RETRY_INTERVAL * 4);
            tokio::select! { biased; () = shared.stopping() => return, () = pause => continue };
        };
        let end = session.run().await;
        let led = session.close(end, &mut abandoned).await;
        if end == SessionEnd::Resigned {
            let until = shared.runtime.clock.now().plus(shared.ttl);
            resignation = led.map(|epoch| Resignation { epoch, until });
        }
    }
}

/// Revokes the lease that the last session could not revoke. A restarted etcd renews every lease, so its leader key would
/// prevent an election for a whole TTL. Fails if etcd does not respond.
async fn revoke_abandoned(shared: &Shared, abandoned: &mut Option<Lease>) -> Result<(), StoreError> {
    let Some(lease) = *abandoned else { return Ok(()) };
    match shared.store.revoke(lease).await {
        Ok(()) => *abandoned = None,
        Err(StoreError::Rejected(..)) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

/// The reason why a session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SessionEnd {
    Shutdown,
    /// The lease has expired or was revoked.
    LeaseExpired,
    /// No keep-alive was acknowledged for [`Shared::step_down_timeout`].
    KeepAliveTimeout,
    /// Another node leads, or the leader key was deleted.
    LeadershipLost,
    /// The result of a batch stayed unknown, although the lease is alive.
    BatchTimeout,
    Resigned,
}

/// A resigned leadership. This node does not campaign before a later epoch has begun or `until` has passed.
#[derive(Clone, Copy, Debug)]
struct Resignation {
    epoch: Epoch,
    until: Moment,
}

struct LeaseSession<'a> {
    shared: &'a Shared,
    me: Candidate,
    /// The leader key's value that this node's previous process has left.
    previous_leader: Option<&'a Bytes>,
    resignation: Option<Resignation>,
    /// The send time of the request for the lease.
    granted_at: Moment,
}

impl<'a> LeaseSession<'a> {
    /// `None` if etcd does not respond or rejects the lease or the registration.
    async fn open(
        shared: &'a Shared,
        previous_leader: Option<&'a Bytes>,
        resignation: Option<Resignation>,
    ) -> Option<Self> {
        let sent_at = shared.runtime.clock.now();
        let ttl_s = i64::try_from(shared.ttl.as_secs()).unwrap_or(i64::MAX);
        let (lease, granted_s) = shared.store.grant(ttl_s).await.ok()?;
        if granted_s > ttl_s && !shared.has_logged_ttl.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                node = %shared.node,
                "etcd grants leases of {granted_s} s, consensus.etcd.lease.ttl.s is {ttl_s}: a failover may take \
                 that long; to shorten it, lower etcd's --election-timeout"
            );
        }
        shared.note_contact();
        let (node, endpoint) = (shared.node, shared.candidate.endpoint.clone());
        let (token, voters) = (shared.runtime.rng.uuid(), shared.voters.clone());
        let me = Candidate { node, endpoint, token, heartbeat: Heartbeat::new(lease, shared.ttl), voters };
        let session = Self { shared, me, previous_leader, resignation, granted_at: sent_at };
        match session.register().await {
            Ok(None) => {
                shared.note_duplicate_node(None);
                return Some(session);
            }
            Ok(duplicate) => shared.note_duplicate_node(duplicate),
            Err(error) => {
                tracing::warn!(node = %shared.node, "cannot register this node as a candidate: {error}");
            }
        }
        session.revoke().await;
        shared.runtime.clock.sleep(REJECTED_RETRY_INTERVAL).await;
        None
    }

    /// Writes the candidate key of this node, and replaces the one that its previous process has left. Returns the
    /// record that is there if it belongs to another log directory.
    async fn register(&self) -> Result<Option<CandidateRecord>, StoreError> {
        let (shared, key) = (self.shared, self.shared.keys.candidate(self.me.node));
        let (value, lease) = (shared.candidate.write(), Some(self.me.heartbeat.lease));
        let mut is_vacant = Compare::ModRevision(key.clone(), 0);
        for _ in 0..REGISTRATION_ATTEMPTS {
            let put = Op::Put { key: key.clone(), value: value.clone(), lease };
            let get = Op::Get(Keys::one(key.clone()));
            let txn = Txn { compare: vec![is_vacant], success: vec![put], failure: vec![get] };
            let response = shared.store.txn(&txn).await?;
            let found = response.gets.first().and_then(|found| found.first());
            is_vacant = match found {
                _ if response.succeeded => return Ok(None),
                None => Compare::ModRevision(key.clone(), 0),
                Some(kv) => match CandidateRecord::read(kv) {
                    Ok(other) if !other.is_same(&shared.candidate) => return Ok(Some(other)),
                    Ok(_) | Err(_) => Compare::Value(key.clone(), kv.value.clone()),
                },
            };
        }
        Err(StoreError::Unknown(format!("the key {key} changes at every attempt")))
    }

    async fn run(&self) -> SessionEnd {
        tokio::select! { biased;
            () = self.shared.stopping() => SessionEnd::Shutdown,
            end = holder::keep_alive(self.shared, self.me.heartbeat, self.granted_at) => match end {
                LeaseEnd::Expired => SessionEnd::LeaseExpired,
                LeaseEnd::Timeout => SessionEnd::KeepAliveTimeout,
            },
            end = self.campaign() => end,
        }
    }

    /// Steps down, first in this process and then in etcd. Returns the epoch that this session has led. A lease that
    /// could not be revoked is left in `abandoned`.
    async fn close(&self, end: SessionEnd, abandoned: &mut Option<Lease>) -> Option<Epoch> {
        let shared = self.shared;
        shared.queue.close(ProposeError::NotLeader { hint: shared.other_leader() });
        let led = shared.fence.borrow().as_ref().map(|fence| fence.epoch);
        if let Some(epoch) = led {
            self.log_step_down(epoch, end);
            shared.announcer.announce(epoch, Leader::Unknown);
        }
        if end != SessionEnd::LeaseExpired && !self.revoke().await {
            *abandoned = Some(self.me.heartbeat.lease);
        }
        shared.fence.send_replace(None);
        shared.refresh.notify_one();
        led
    }

    fn log_step_down(&self, epoch: Epoch, end: SessionEnd) {
        let shared = self.shared;
        let timeout_ms = shared.step_down_timeout().as_millis();
        tracing::info!(node = %shared.node, %epoch, reason = ?end, "this node no longer leads the metadata log");
        match end {
            // A rejected proposal may arrive before the watch, which then still has this node as the leader.
            SessionEnd::LeadershipLost if shared.other_leader().is_some() => {}
            SessionEnd::LeaseExpired | SessionEnd::LeadershipLost => tracing::warn!(
                node = %shared.node,
                "etcd has ended the lease of this node, the leader: it expired or was revoked; the node campaigns again"
            ),
            SessionEnd::KeepAliveTimeout => tracing::warn!(
                node = %shared.node,
                "etcd has not acknowledged a keep-alive for {timeout_ms} ms: this node steps down before its lease expires"
            ),
            SessionEnd::BatchTimeout => tracing::warn!(
                node = %shared.node,
                "the result of a proposal is unknown after {timeout_ms} ms: this node steps down, which fences the request"
            ),
            SessionEnd::Shutdown | SessionEnd::Resigned => {}
        }
    }

    /// Revokes the lease. Returns false if etcd has not confirmed it.
    async fn revoke(&self) -> bool {
        let attempts = async {
            for _ in 0..2 {
                if self.shared.store.revoke(self.me.heartbeat.lease).await.is_ok() {
                    return true;
                }
            }
            false
        };
        let timeout = async {
            self.shared.stopping().await;
            self.shared.runtime.clock.sleep(REVOKE_TIMEOUT).await;
        };
        tokio::select! { biased; is_revoked = attempts => is_revoked, () = timeout => false }
    }

    /// Campaigns whenever there is no working leader, and leads after a campaign is won.
    async fn campaign(&self) -> SessionEnd {
        let (clock, shared) = (&self.shared.runtime.clock, self.shared);
        let mut log_state = shared.log_state.subscribe();
        if let Some(Resignation { epoch, until }) = self.resignation {
            let next_epoch =
                log_state.wait_for(|state| state.as_ref().is_some_and(|state| state.epoch > epoch));
            tokio::select! { biased; _ = next_epoch => {} () = clock.sleep_until(until) => {} }
        }
        let new_log = LogId(*shared.runtime.rng.uuid().as_bytes());
        let mut failed_leader = None;
        loop {
            let state = log_state.borrow_and_update().clone();
            let leader = state.as_ref().and_then(|state| state.leader.as_ref());
            if leader.is_some_and(|(record, _)| record.token == self.me.token) {
                // A request of an abandoned campaign, whose repetition was rejected, has been carried out late.
                return SessionEnd::LeadershipLost;
            }
            // A silent leader may recover, so each detection permits one campaign.
            let failed = failed_leader.take();
            let dead_leaders = [self.previous_leader, failed.as_ref()];
            let campaign = state
                .as_ref()
                .and_then(|state| Campaign::new(&shared.keys, state, &self.me, dead_leaders, new_log));
            let Some(campaign) = campaign else {
                match leader {
                    Some((record, held)) if failed.as_ref() != Some(held) => {
                        failed_leader = self.leader_fails(record, held).await.then(|| held.clone());
                    }
                    _ => drop(log_state.changed().await),
                }
                continue;
            };
            match self.send(&campaign.txn).await {
                Ok(response) => match campaign.result(&response) {
                    CampaignResult::Won(term) => return self.lead(campaign.log, term).await,
                    CampaignResult::Lost => {
                        shared.refresh.notify_one();
                        // The watcher reads the log state again. The timeout covers a state that has not changed.
                        let _ = clock.timeout(REJECTED_RETRY_INTERVAL, log_state.changed()).await;
                        let jitter = shared.runtime.rng.below(CAMPAIGN_JITTER_MS_MAX);
                        clock.sleep(Duration::from_millis(jitter)).await;
                    }
                },
                Err(Rejection::LeaseNotFound) => return SessionEnd::LeaseExpired,
                Err(_) => clock.sleep(REJECTED_RETRY_INTERVAL).await,
            }
        }
    }

    /// Waits while a leader works. Returns true when it has failed, and false when the leader key is no longer `held`.
    async fn leader_fails(&self, leader: &LeaderRecord, held: &Bytes) -> bool {
        let (shared, mut log_state) = (self.shared, self.shared.log_state.subscribe());
        let is_dead = || shared.dead_leader().as_ref() == Some(held);
        let is_held = |state: &LogState| state.leader.as_ref().is_some_and(|(_, value)| value == held);
        let silent = OptionFuture::from(
            leader.heartbeat.map(|heartbeat| monitor::heartbeat_stopped(shared, heartbeat)),
        );
        tokio::select! { biased;
            _ = log_state.wait_for(|state| is_dead() || !state.as_deref().is_some_and(is_held)) => is_dead(),
            Some(()) = silent => {
                tracing::warn!(
                    node = %shared.node,
                    leader = %leader.node,
                    "the leader has stopped renewing its lease: it is paused or cut off from etcd; this node campaigns"
                );
                true
            }
        }
    }

    /// Sends a transaction until there is a response, or the session ends.
    async fn send(&self, txn: &Txn) -> Result<TxnResponse, Rejection> {
        loop {
            match self.shared.store.txn(txn).await {
                Ok(response) => {
                    self.shared.note_contact();
                    return Ok(response);
                }
                Err(StoreError::Rejected(rejection, why)) => {
                    tracing::warn!(node = %self.shared.node, "etcd rejected a campaign: {why}");
                    return Err(rejection);
                }
                Err(StoreError::Unknown(_)) => self.shared.runtime.clock.sleep(RETRY_INTERVAL).await,
            }
        }
    }

    async fn lead(&self, log: LogId, term: LeaderTerm) -> SessionEnd {
        let shared = self.shared;
        let (epoch, opened_at) = (term.epoch, term.opened_at);
        let Candidate { token, heartbeat, .. } = self.me;
        shared.leadership_won(log, &term, self.me.leader_record(epoch));
        shared.queue.open(epoch);
        shared.fence.send_replace(Some(Fence { epoch, compare: term.fence(), token }));
        tracing::info!(node = %shared.node, %epoch, %opened_at, "this node leads the metadata log");
        shared.announcer.announce(epoch, Leader::Me { opened_at });
        let mut resigned = shared.resigned.subscribe();
        tokio::select! { biased;
            _ = resigned.wait_for(|resigned| *resigned >= epoch) => SessionEnd::Resigned,
            () = self.leadership_lost(epoch) => SessionEnd::LeadershipLost,
            exit = Proposer::new(shared, term).run() => match exit {
                ProposerExit::LeadershipLost => SessionEnd::LeadershipLost,
                ProposerExit::BatchTimeout => SessionEnd::BatchTimeout,
            },
            never = holder::announce_contact(shared, heartbeat, epoch, opened_at) => match never {},
        }
    }

    /// Returns when the log state shows that this session no longer leads `epoch`.
    async fn leadership_lost(&self, epoch: Epoch) {
        let mut log_state = self.shared.log_state.subscribe();
        let is_lost = |state: &LogState| {
            let is_leader = state.leader.as_ref().is_some_and(|(record, _)| record.token == self.me.token);
            state.epoch > epoch || (state.epoch == epoch && !is_leader)
        };
        let _ = log_state.wait_for(|state| state.as_ref().is_some_and(|state| is_lost(state))).await;
    }
}
