//! The last two steps of a promotion and of a failover: the ends of stopped topics, and the entry that promotes them.

use std::time::Duration;

use quorate_metadata::mirror::{
    MirrorState,
    action::{MirrorAction, SetState, TopicEnds},
};

use super::{
    session::{Session, Wait},
    status::{MirrorStatus, TopicStatus, partitions},
    wording::some_of,
};
use crate::Error;

const IMAGE_DELAY: Duration = Duration::from_millis(200);

/// Waits until each partition of `topics` has a leader that has committed its whole log in the present state, and in a
/// failover has no open transaction. Returns the status, and those topics in it.
pub(super) async fn settle(
    session: &mut Session<'_>,
    topics: &[TopicStatus],
    wait: Wait,
) -> Result<(MirrorStatus, Vec<TopicStatus>), Error> {
    loop {
        let status = session.try_status().await?;
        let current = |topic: &TopicStatus| {
            let found = status
                .topic(&topic.name)
                .filter(|now| now.id == topic.id && now.state != MirrorState::Mirroring);
            found.cloned().ok_or_else(|| format!("another command has changed topic {}", topic.name))
        };
        let topics = topics.iter().map(current).collect::<Result<Vec<_>, _>>()?;
        let unsettled = unsettled(&topics);
        if unsettled.is_empty() {
            return Ok((status, topics));
        }
        session.try_pause(wait, &format!("{}; 'quorate doctor' names the cause", some_of(unsettled))).await?;
    }
}

/// Promotes settled topics. Returns false if their leaders or partitions have changed since.
pub(super) async fn promote(session: &mut Session<'_>, topics: &[TopicStatus]) -> Result<bool, Error> {
    let ends = ends(topics.iter());
    let Err(problem) =
        session.try_alter(MirrorAction::SetState(SetState::new(MirrorState::Promoted, ends.clone()))).await
    else {
        return Ok(true);
    };
    // The brokers may not have the image yet that the controller has compared.
    session.cluster.runtime.clock.sleep(IMAGE_DELAY).await;
    let status = session.try_status().await?;
    let now = Vec::from_iter(topics.iter().filter_map(|topic| status.topic(&topic.name)));
    if now.len() == topics.len() && now.iter().all(|topic| topic.state == MirrorState::Promoted) {
        return Ok(true);
    }
    if self::ends(now.into_iter()) == ends { Err(problem) } else { Ok(false) }
}

fn ends<'a>(topics: impl Iterator<Item = &'a TopicStatus>) -> Vec<TopicEnds> {
    let ends = topics.map(|topic| {
        let led = topic.partitions.iter().map(|partition| partition.progress.as_ref());
        TopicEnds::new(topic.id, led.map(|led| led.map_or((-1, -1), |led| (led.leader_epoch, led.log_end))))
    });
    ends.collect()
}

/// Names what keeps the log ends of `topics` from being final, each after "waiting for".
pub(super) fn unsettled(topics: &[TopicStatus]) -> Vec<String> {
    let unpromoted = partitions(topics).filter(|(topic, _)| topic.state != MirrorState::Promoted);
    let unsettled = unpromoted.filter_map(|(topic, partition)| {
        let awaited = match partition.progress.as_ref().filter(|_| !topic.state.is_writable()) {
            None => "a leader",
            // A stopped copy gets no marker.
            Some(led) if led.open_transactions > 0 && topic.state != MirrorState::Stopped => {
                "the end of the open transactions"
            }
            Some(led) if led.high_watermark < led.log_end => "the in-sync replicas",
            Some(_) => return None,
        };
        Some(format!("{awaited} of {}-{}", topic.name, partition.index))
    });
    unsettled.collect()
}
