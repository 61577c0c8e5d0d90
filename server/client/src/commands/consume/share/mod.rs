//! Reads a topic as a member of a share group.

mod fetcher;
mod printer;
mod session;

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use quorate_protocol::{bodies::share_fetch_response::PartitionData, errors::ErrorCode};

use self::{
    fetcher::{Fetched, Fetcher},
    printer::Printer,
};
use super::formatter::Formatter;
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription},
    commands::args::ConsumeArgs,
    groups::{alter_share_offsets, check_share, share_member::ShareMember, share_start_offsets},
    offsets::{EARLIEST, TopicPartition, list_offsets},
    records::describe_again,
    terminal::signals::Signals,
};

/// The time after a signal in which the acquired records are still printed.
const PRINT_TIMEOUT: Duration = Duration::from_millis(500);

/// While the output is blocked. Without renewals, a slow reader would get the same records up to the delivery count limit.
const RENEW_INTERVAL: Duration = Duration::from_secs(1);

/// Prints and accepts records until none is available, or without end with `--follow`.
pub(super) async fn consume(
    mut cluster: ClusterClient,
    topic: TopicDescription,
    args: &ConsumeArgs,
    group: &str,
    formatter: Formatter,
) -> Result<(), Error> {
    let mut is_new = false;
    if args.from_beginning {
        cluster.with_retries(async |cluster| start_at_beginning(cluster, group, &topic).await).await?;
    } else if !args.follow {
        // Only for a hint, so a failure does not matter.
        let unstarted = unstarted(&mut cluster, group, &topic).await;
        is_new = unstarted.is_ok_and(|unstarted| unstarted.len() == topic.partitions.len());
    }
    let mut consumer = ShareConsumer {
        signals: Signals::new().map_err(|error| format!("cannot install signal handlers: {error}"))?,
        printer: Printer::new(args, topic.clone(), formatter, cluster.runtime.tasks.clone())?,
        fetcher: Fetcher::new(ShareMember::new(&cluster, group), topic, args.follow),
        cluster,
    };
    let wanted = consumer.printer.remaining;
    let outcome = consumer.read().await;
    let ShareConsumer { mut cluster, fetcher, printer, mut signals } = consumer;
    if is_new && outcome.is_ok() && wanted > 0 && printer.remaining == wanted {
        errorln!(
            "quorate: group '{group}' is new to topic '{}', and starts at the log end unless --from-beginning or its \
             share.auto.offset.reset is set; 'quorate group reset-offsets' moves it to earlier records",
            args.topic
        );
    }
    tokio::select! { biased;
        _ = signals.next() => Err(format!("interrupted before this member has left group '{group}'").into()),
        left = fetcher.leave(&mut cluster) => outcome.and(left),
    }
}

struct ShareConsumer {
    cluster: ClusterClient,
    fetcher: Fetcher,
    printer: Printer,
    signals: Signals,
}

impl ShareConsumer {
    async fn read(&mut self) -> Result<(), Error> {
        while self.printer.remaining > 0 {
            let (fetcher, remaining) = (&mut self.fetcher, self.printer.remaining);
            let fetched = tokio::select! { biased;
                _ = self.signals.next() => break,
                fetched = self.cluster.with_retries(async |cluster| fetcher.next(cluster, remaining).await) => fetched?,
            };
            match fetched {
                Fetched::Records(leader, partitions) => {
                    if !self.deliver(leader, &partitions).await? {
                        break;
                    }
                }
                Fetched::Nothing => {}
                Fetched::End => break,
            }
        }
        Ok(())
    }

    /// Prints acquired records, and accepts those that were written. Returns false after a signal.
    async fn deliver(&mut self, leader: i32, partitions: &[PartitionData]) -> Result<bool, Error> {
        let decided = async {
            let begun = self.cluster.runtime.clock.now();
            while !self.printer.find_outcomes(&mut self.cluster, partitions).await? {
                if !self.fetcher.follow
                    && self.cluster.runtime.clock.now().since(begun) > self.cluster.timeout
                {
                    return Err("the next records are in an open transaction: wait for it with --follow, or set the group's \
                                share.isolation.level to read_committed".into());
                }
                self.cluster.runtime.clock.sleep(RENEW_INTERVAL / 4).await;
                self.fetcher.renew(&mut self.cluster, leader, partitions).await;
            }
            Ok::<_, Error>(())
        };
        tokio::select! { biased;
            decided = decided => decided?,
            _ = self.signals.next() => return Ok(false),
        }
        let positions = Vec::from_iter(partitions.iter().map(|data| (data, Arc::new(AtomicI64::new(0)))));
        let print = async {
            for (data, position) in &positions {
                self.printer.print(data, position).await?;
            }
            Ok(())
        };
        let (clock, mut is_interrupted) = (self.cluster.runtime.clock.clone(), false);
        let give_up = async {
            self.signals.next().await;
            is_interrupted = true;
            let _ = clock.timeout(PRINT_TIMEOUT, self.signals.next()).await;
        };
        let outcome: Result<(), Error> = {
            let (mut print, mut give_up) = (pin!(print), pin!(give_up));
            loop {
                tokio::select! { biased;
                    outcome = &mut print => break outcome,
                    () = &mut give_up => break Ok(()),
                    () = clock.sleep(RENEW_INTERVAL) => self.fetcher.renew(&mut self.cluster, leader, partitions).await,
                }
            }
        };
        let printed =
            Vec::from_iter(positions.iter().map(|(data, position)| (*data, position.load(Relaxed))));
        self.fetcher.accept(&mut self.cluster, leader, &printed).await;
        outcome.map(|()| !is_interrupted)
    }
}

/// Returns the partitions in which the group has no start offset.
async fn unstarted(
    cluster: &mut ClusterClient,
    group: &str,
    topic: &TopicDescription,
) -> Result<BTreeSet<TopicPartition>, AttemptError> {
    let starts = share_start_offsets(cluster, group).await?;
    let all = topic.partitions.iter().map(|partition| (topic.name.clone(), partition.index));
    Ok(all.filter(|partition| starts.get(partition).is_none_or(|start| *start < 0)).collect())
}

/// Sets the missing start offsets to the log start offsets. Unlike a group config, this needs only the permission to read, and
/// does not affect other topics.
async fn start_at_beginning(
    cluster: &mut ClusterClient,
    group: &str,
    topic: &TopicDescription,
) -> Result<(), AttemptError> {
    let partitions = unstarted(cluster, group, topic).await?;
    if partitions.is_empty() {
        return Ok(());
    }
    let topics = [describe_again(cluster, topic).await?];
    let starts = list_offsets(cluster, &topics, &partitions, EARLIEST).await?;
    match alter_share_offsets(cluster, group, &starts).await? {
        // A member that was started at the same time has set them.
        ErrorCode::NON_EMPTY_GROUP if unstarted(cluster, group, topic).await?.is_empty() => Ok(()),
        ErrorCode::NON_EMPTY_GROUP => Err(AttemptError::Fatal(format!(
            "--from-beginning cannot set the start offsets of group '{group}' while it has members: stop them, or omit the \
             option and set the group config share.auto.offset.reset to earliest"
        ))),
        code => check_share(code, group, None),
    }
}
