//! Protects lost topics during the pause of the cleanup. The internal ones are adopted without a command, and no automatic
//! creation or new partition takes the place of any.

use std::{sync::Arc, time::Duration};

use quorate_protocol::bodies::create_topics_request::CreatableTopic;

use super::{
    adoption,
    survey::{Survey, local_logs},
};
use crate::{
    broker::{
        controller::requester::Requester, replication::Replication,
        storage::layout::checkpoints::PartitionName,
    },
    metadata::{
        Image, generation,
        internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE, is_internal},
        settings::is_cleanup_paused,
        version::{self, MetadataVersion},
    },
};

const LOGGER: &str = "quorate_core::broker::lost_topics";

/// The pause between the attempts to adopt an internal topic.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Brokers of earlier releases list no logs, and may run during the pause after their own restore.
fn is_protecting(image: &Image) -> bool {
    is_cleanup_paused(image) && version::of(image) >= MetadataVersion::Adoptions
}

/// Adopts the lost internal topics of which this broker has logs, after each loss. No client may request their creation, and open
/// transactions have to time out.
pub(crate) async fn adopt_internal_topics(replication: Arc<Replication>) {
    let node = &replication.node;
    let after_each_loss = async {
        let (mut applied, mut handled) = (node.applied(), 0);
        loop {
            let is_due = |_: &_| {
                let image = node.image();
                generation::losses(&image) > handled
                    && is_protecting(&image)
                    && node.was_unfenced()
                    && image.is_active(node.id())
            };
            if applied.wait_for(is_due).await.is_err() {
                return;
            }
            handled = generation::losses(&node.image());
            while has_lost_internal_topic(&replication).await {
                node.runtime.clock.sleep(RETRY_INTERVAL).await;
            }
        }
    };
    tokio::select! { biased;
        () = node.runtime.tasks.stopping() => {}
        () = after_each_loss => {}
    }
}

/// Makes one attempt to adopt each, and returns whether there was one.
async fn has_lost_internal_topic(replication: &Replication) -> bool {
    let mut is_any_lost = false;
    for name in [CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE] {
        let (image, names) = (replication.node.image_arc(), vec![name.to_owned()]);
        if is_protecting(&image)
            && image.topic(name).is_none()
            && !local_logs(replication, names.clone()).await.is_ok_and(|logs| logs.is_empty())
        {
            is_any_lost = true;
            protect(replication, &Survey::of(replication, &names).await, name).await;
        }
    }
    is_any_lost
}

/// Returns the topics that may be created automatically.
pub(crate) async fn without_lost_topics(
    replication: &Replication,
    topics: Vec<CreatableTopic>,
) -> Vec<CreatableTopic> {
    if !is_protecting(&replication.node.image()) {
        return topics;
    }
    let names: Vec<String> = topics.iter().map(|topic| topic.name.to_string()).collect();
    let (survey, mut new) = (Survey::of(replication, &names).await, Vec::new());
    for topic in topics {
        if !protect(replication, &survey, &topic.name).await {
            new.push(topic);
        }
    }
    new
}

/// Returns whether a broker has, or may have, a log of one of the partitions, which the image lacks.
pub(crate) async fn may_have_lost_logs(replication: &Replication, partitions: &[PartitionName]) -> bool {
    if !is_protecting(&replication.node.image()) {
        return false;
    }
    let mut names: Vec<String> = partitions.iter().map(|(topic, _)| topic.to_string()).collect();
    names.dedup();
    let survey = Survey::of(replication, &names).await;
    let has_log = |(topic, index): &PartitionName| {
        survey.lost.iter().any(|lost| *lost.name == **topic && lost.logs.contains_key(index))
    };
    partitions.iter().any(has_log) || survey.missing_brokers(|broker| survey.is_absent(broker)).is_some()
}

/// Returns whether new partitions of these topics would take the place of lost ones.
pub(crate) async fn hides_lost_logs(replication: &Replication, names: Vec<String>) -> bool {
    if !is_protecting(&replication.node.image()) {
        return false;
    }
    let survey = Survey::of(replication, &names).await;
    survey.lost.iter().any(|lost| lost.known_partitions > 0 && names.contains(&lost.name))
        || survey.missing_brokers(|broker| survey.is_absent(broker)).is_some()
}

/// Returns whether a topic is lost or may be. Adopts an internal one, and logs the remedy otherwise.
async fn protect(replication: &Replication, survey: &Survey, name: &str) -> bool {
    if let Some(missing) = survey.missing_brokers(|broker| survey.is_absent(broker)) {
        tracing::warn!(
            target: LOGGER,
            "topic {name} waits for the logs that may have survived the loss of metadata: {missing}. If a broker is gone, run \
             'quorate topic adopt --all --without NODE' and 'quorate consensus resume-cleanup'"
        );
        return true;
    }
    let Some(lost) = survey.lost.iter().find(|lost| lost.name == name) else { return false };
    if !is_internal(name) {
        tracing::warn!(
            target: LOGGER,
            "topic {name} is not created automatically, because it has logs from before the loss of metadata: run 'quorate topic \
             adopt {name}', or create it explicitly"
        );
        return true;
    }
    let adopted = match adoption::plan(&replication.node, survey, lost, false) {
        Ok(command) => adoption::send(replication, &command, &Requester::node()).await,
        Err(obstacle) => Err(obstacle),
    };
    match adopted {
        Ok(()) => tracing::info!(target: LOGGER, "adopted {lost}"),
        // Another broker has adopted it.
        Err(_) if replication.node.image().topics.contains_key(&lost.id) => {}
        Err(obstacle) => tracing::warn!(target: LOGGER, "{lost} is not adopted: {obstacle}"),
    }
    true
}
