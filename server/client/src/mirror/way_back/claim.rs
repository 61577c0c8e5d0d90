//! Makes one run of the command the only writer of its topics in the source. Two would both fill the same offsets.

use std::time::Duration;

use quorate_consensus::runtime::Moment;
use quorate_metadata::{
    command::Id,
    mirror::{
        MirrorState, ReturnRecord,
        action::{MirrorAction, SetReturns},
    },
};

use crate::{
    Error,
    cluster::AttemptError,
    mirror::{
        Session,
        status::{MirrorStatus, TopicStatus},
        wording::topics_named,
    },
};

/// A run that writes looks for a later one at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time for an earlier run to notice a later one, and for its last writes to arrive.
const TAKEOVER_DELAY: Duration = Duration::from_secs(3);

pub(super) struct Claim {
    /// Ordered by name, each with its record.
    pub(super) topics: Vec<TopicStatus>,
    run: i64,
    had_earlier_run: bool,
    checked_at: Option<Moment>,
    /// Another run has taken over some topics, with their configs and fences in the source.
    pub(super) is_lost: bool,
}

impl Claim {
    /// Records a new run for the named topics, which belong to the mirror.
    pub(super) async fn take(session: &mut Session<'_>, names: &[String]) -> Result<Self, Error> {
        let mut topics = session.try_status().await?.topics;
        topics.retain(|topic| names.binary_search(&topic.name).is_ok());
        let earlier = topics.iter().filter_map(|topic| Some(topic.return_record.as_ref()?.run)).max();
        let run = session.cluster.runtime.clock.wall_ms().max(earlier.unwrap_or(0).saturating_add(1));
        let mut claim =
            Self { topics, run, had_earlier_run: earlier.is_some(), checked_at: None, is_lost: false };
        claim.update(session, |_, _| {}).await?;
        Ok(claim)
    }

    pub(super) async fn await_earlier_run(&self, session: &mut Session<'_>) {
        if self.had_earlier_run {
            session.operator.progress("waiting for the writes of an earlier run", None);
            session.cluster.runtime.clock.sleep(TAKEOVER_DELAY).await;
        }
    }

    /// Changes the record of each topic. The controller rejects it after a later run has begun.
    pub(super) async fn update(
        &mut self,
        session: &mut Session<'_>,
        change: impl Fn(&str, &mut ReturnRecord),
    ) -> Result<(), Error> {
        let mut records: Vec<(Id, ReturnRecord)> = Vec::new();
        for topic in &mut self.topics {
            let record = topic.return_record.get_or_insert_default();
            record.run = self.run;
            change(&topic.name, record);
            records.push((topic.id, record.clone()));
        }
        session.try_alter(MirrorAction::SetReturns(SetReturns::new(records))).await
    }

    /// Precedes each write. Fails after an interruption, or if the claim is lost.
    pub(super) async fn check(&mut self, session: &mut Session<'_>) -> Result<(), AttemptError> {
        session.check_interrupt().map_err(AttemptError::Fatal)?;
        if self.checked_at.is_none_or(|at| session.now().since(at) >= CHECK_INTERVAL) {
            let status =
                session.try_status().await.map_err(|error| AttemptError::Retriable(error.message))?;
            self.compare(&status)?;
            self.checked_at = Some(session.now());
        }
        Ok(())
    }

    /// Fails if `status` shows that another run has taken over topics, and keeps only the others.
    pub(super) fn compare(&mut self, status: &MirrorStatus) -> Result<(), Error> {
        let is_own = |topic: &TopicStatus| {
            matches!(topic.state, MirrorState::Returning | MirrorState::Returned)
                && topic.return_record.as_ref().is_some_and(|record| record.run == self.run)
        };
        let lost = self.topics.extract_if(.., |topic| !status.topic(&topic.name).is_some_and(is_own));
        let lost = Vec::from_iter(lost.map(|topic| topic.name));
        if lost.is_empty() {
            return Ok(());
        }
        self.is_lost = true;
        Err(format!("another 'quorate mirror' command has taken over {}", topics_named(lost)).into())
    }
}
