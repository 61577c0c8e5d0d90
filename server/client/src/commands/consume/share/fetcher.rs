//! Keeps the membership in a share group, and acquires records from one leader after the other.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::runtime::Moment;
use quorate_protocol::{bodies::share_fetch_response::PartitionData, errors::ErrorCode};

use super::session::{ACCEPT, RENEW, Session};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, subject},
    groups::{share_error, share_member::ShareMember, share_offsets},
    records::describe_again,
};

/// Below the coordinator's interval, so that the partitions of a member that has left are read soon.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The time that all leaders together wait for new records.
const MAX_WAIT_MS: i32 = 500;
/// Without `--follow`, an empty response often is the last one.
const MAX_WAIT_AT_END_MS: i32 = 100;
/// Without `--follow`, the time without a record that ends the command although the lag is not 0: other members or an open
/// transaction hold the rest. A single empty response proves nothing, as the leader may still be loading the state.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
/// The default of `max.poll.records`.
const RECORDS_MAX: u64 = 500;

pub(super) enum Fetched {
    /// A leader, and its partitions that have acquired records.
    Records(i32, Vec<PartitionData>),
    Nothing,
    End,
}

pub(super) struct Fetcher {
    member: ShareMember,
    topic: TopicDescription,
    pub(super) follow: bool,
    /// By leader.
    sessions: BTreeMap<i32, Session>,
    next_heartbeat: Option<Moment>,
    /// The first of the empty rounds since the last record, error or new assignment.
    idle_since: Option<Moment>,
    /// Selects the first leader of a round.
    rounds: usize,
}

impl Fetcher {
    pub(super) fn new(member: ShareMember, topic: TopicDescription, follow: bool) -> Self {
        Self {
            member,
            topic,
            follow,
            sessions: BTreeMap::new(),
            next_heartbeat: None,
            idle_since: None,
            rounds: 0,
        }
    }

    /// Fetches from the leaders of the assigned partitions until one returns records, at most `remaining`.
    pub(super) async fn next(
        &mut self,
        cluster: &mut ClusterClient,
        remaining: u64,
    ) -> Result<Fetched, AttemptError> {
        self.heartbeat(cluster).await?;
        let idle_since = self.idle_since.take().unwrap_or_else(|| cluster.runtime.clock.now());
        let (led, mut problem) = self.leaders(cluster).await?;
        let max_wait_ms = if self.follow { MAX_WAIT_MS } else { MAX_WAIT_AT_END_MS };
        let max_wait_ms = max_wait_ms / i32::try_from(led.len().max(1)).unwrap_or(i32::MAX);
        let limits = (remaining.min(RECORDS_MAX) as i32, max_wait_ms);
        let (mut has_response, mut is_throttled) = (false, false);
        for (leader, partitions) in led {
            match self.fetch(cluster, leader, partitions, limits).await {
                Ok(acquired) if acquired.is_empty() => has_response = true,
                Ok(acquired) => return Ok(Fetched::Records(leader, acquired)),
                Err(error @ AttemptError::Retriable(_)) => problem = Some(error),
                Err(error) => return Err(error),
            }
            is_throttled |= self.sessions.get(&leader).is_some_and(|session| session.is_throttled);
        }
        match problem {
            // The failure of one leader does not end a member that follows the others.
            _ if self.follow && has_response => return Ok(Fetched::Nothing),
            Some(problem) => return Err(problem),
            None if is_throttled => return Ok(Fetched::Nothing),
            None => self.idle_since = Some(idle_since),
        }
        let is_idle = cluster.runtime.clock.now().since(idle_since) >= IDLE_TIMEOUT;
        Ok(if !self.has_lag(cluster).await? || is_idle { Fetched::End } else { Fetched::Nothing })
    }

    /// Accepts the records of a leader below the position of each partition. After a failure they are delivered again.
    pub(super) async fn accept(
        &mut self,
        cluster: &mut ClusterClient,
        leader: i32,
        printed: &[(&PartitionData, i64)],
    ) {
        let Some(session) = self.sessions.get_mut(&leader) else { return };
        if let Err(problem) = session.acknowledge(cluster, &self.member, printed, ACCEPT).await {
            let problem = Error::from(problem);
            errorln!(
                "quorate: some printed records may be delivered again, as accepting them has failed: {problem}"
            );
            self.close(leader).await;
        }
    }

    /// Keeps the acquired records and the membership. If that fails and a lock expires, [`Fetcher::accept`] reports it.
    pub(super) async fn renew(
        &mut self,
        cluster: &mut ClusterClient,
        leader: i32,
        acquired: &[PartitionData],
    ) {
        if let Some(session) = self.sessions.get_mut(&leader) {
            let all = Vec::from_iter(acquired.iter().map(|data| (data, i64::MAX)));
            drop(session.acknowledge(cluster, &self.member, &all, RENEW).await);
        }
        drop(self.heartbeat(cluster).await);
    }

    /// Releases the records that are not accepted, and leaves the group.
    pub(super) async fn leave(mut self, cluster: &mut ClusterClient) -> Result<(), Error> {
        while let Some((_, session)) = self.sessions.pop_first() {
            session.close(&self.member).await;
        }
        cluster.with_retries(async |cluster| self.member.leave(cluster).await).await
    }

    async fn heartbeat(&mut self, cluster: &mut ClusterClient) -> Result<(), AttemptError> {
        let now = cluster.runtime.clock.now();
        if self.member.partitions.is_empty() || self.next_heartbeat.is_none_or(|next| now >= next) {
            let before = self.member.partitions.clone();
            self.member.heartbeat(cluster, &self.topic).await?;
            self.next_heartbeat = Some(now.plus(HEARTBEAT_INTERVAL));
            self.idle_since = self.idle_since.filter(|_| before == self.member.partitions);
        }
        Ok(())
    }

    /// Returns the assigned partitions by leader in the order of this round, and the reason why others cannot be fetched.
    async fn leaders(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<(Vec<(i32, BTreeSet<i32>)>, Option<AttemptError>), AttemptError> {
        self.topic = describe_again(cluster, &self.topic).await?;
        let (mut led, mut problem) = (BTreeMap::<i32, BTreeSet<i32>>::new(), None);
        if self.member.partitions.is_empty() {
            // Members share partitions, so each has one as soon as a state is initialized.
            let subject = format!("group '{}' has assigned no partition: its state", self.member.group);
            problem = Some(share_error(ErrorCode::COORDINATOR_NOT_AVAILABLE, &subject, None));
        }
        for index in &self.member.partitions {
            let partition = self.topic.partition(*index).ok_or(ErrorCode::LEADER_NOT_AVAILABLE);
            match partition.and_then(|partition| partition.reachable_leader()) {
                Ok(leader) => drop(led.entry(leader).or_default().insert(*index)),
                Err(error) => problem = Some(self.partition_error(*index, error, None)),
            }
        }
        let mut led = Vec::from_iter(led);
        self.rounds = self.rounds.wrapping_add(1);
        let first = self.rounds.checked_rem(led.len()).unwrap_or(0);
        led.rotate_left(first);
        Ok((led, problem))
    }

    async fn fetch(
        &mut self,
        cluster: &mut ClusterClient,
        leader: i32,
        partitions: BTreeSet<i32>,
        (max_records, max_wait_ms): (i32, i32),
    ) -> Result<Vec<PartitionData>, AttemptError> {
        let client = cluster.broker(leader).await?;
        if self.sessions.get(&leader).is_some_and(|session| !session.has(&client, &partitions)) {
            self.close(leader).await;
        }
        let session =
            self.sessions.entry(leader).or_insert_with(|| Session::new(client, self.topic.id, partitions));
        let mut fetched = session.fetch(cluster, &self.member, max_records, max_wait_ms).await;
        let Ok(partitions) = &mut fetched else {
            self.sessions.remove(&leader);
            return fetched;
        };
        let failed = partitions.iter().find(|data| !ErrorCode(data.error_code).is_none()).map(|data| {
            let message = data.error_message.as_deref();
            self.partition_error(data.partition_index, ErrorCode(data.error_code), message)
        });
        partitions.retain(|data| !data.acquired_records.is_empty());
        // The next fetch repeats an error that lasts.
        failed.filter(|_| partitions.is_empty()).map_or(fetched, Err)
    }

    async fn close(&mut self, leader: i32) {
        if let Some(session) = self.sessions.remove(&leader) {
            session.close(&self.member).await;
        }
    }

    /// Returns false if the group has finished all records of the topic. Fails if a state is unavailable, for which a leader
    /// sends empty responses.
    async fn has_lag(&self, cluster: &mut ClusterClient) -> Result<bool, AttemptError> {
        let offsets = share_offsets(cluster, &self.member.group).await?;
        let mut has_lag = false;
        for partition in &self.topic.partitions {
            let offset = offsets.get(&(self.topic.name.clone(), partition.index));
            if let Some(failed) = offset.filter(|offset| !offset.error.is_none()) {
                return Err(self.partition_error(partition.index, failed.error, None));
            }
            has_lag |= offset.and_then(|offset| offset.lag) != Some(0);
        }
        Ok(has_lag)
    }

    fn partition_error(&self, index: i32, error: ErrorCode, message: Option<&str>) -> AttemptError {
        share_error(error, &subject(&self.topic.name, index), message)
    }
}
