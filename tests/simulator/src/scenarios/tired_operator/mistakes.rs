//! Mistakes that take several steps, so that random actions rarely make them. Most runs begin with one.

use quorate_consensus::{NodeId, runtime::simulated::Crash};

use super::TiredOperator;
use crate::{Violation, commands::Command};

/// A sequence of commands and faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mistake {
    /// The only image that survives is that of a node which was down when the retention was raised.
    OutdatedImage,
    /// A node recovers alone, while the others are down or cut off. They are rejected, and are restarted while that node is down.
    IgnoredMajority,
    /// A recovery is prepared, and its node is started after the others have resumed the old log.
    UnusedRecovery,
    /// The log is lost, and each node recovers. They are started without links to each other.
    Rivals,
}

impl Mistake {
    pub(super) const ALL: [Self; 4] =
        [Self::OutdatedImage, Self::IgnoredMajority, Self::UnusedRecovery, Self::Rivals];
}

impl TiredOperator<'_> {
    pub(super) async fn make(&mut self, mistake: Mistake) -> Result<(), Violation> {
        self.nodes.cluster.note(format!("{mistake:?}"));
        let (local, all) = (self.survivor, self.nodes.cluster.nodes());
        let others: Vec<NodeId> = all.iter().copied().filter(|node| *node != local).collect();
        let recover = Command::Recover { without: Vec::new() };
        match mistake {
            Mistake::OutdatedImage => {
                for node in &others {
                    self.nodes.lose_metadata(*node).await?;
                }
                if self.has_store() {
                    self.nodes.restore_store(None)?;
                }
                self.start(others).await?;
                self.run_commands(&recover, vec![local]).await
            }
            Mistake::IgnoredMajority => {
                if self.below(2) == 0 {
                    self.crash_all().await?
                } else {
                    self.nodes.cut_off(local, false)?
                }
                self.nodes.stop(local).await?;
                let without = others.iter().map(|node| node.0).collect();
                self.run_command(&Command::Recover { without }, local).await?;
                self.nodes.start(local, false).await?;
                // The node waits 5 s for an absent majority.
                self.wait(4000, 10_000).await?;
                self.nodes.heal_links()?;
                self.start(others).await?;
                self.wait(2000, 8000).await?;
                self.nodes.crash(local, self.any_crash()).await?;
                self.wait(1000, 4000).await
            }
            Mistake::UnusedRecovery => {
                self.crash_all().await?;
                self.run_command(&recover, local).await?;
                self.start(others).await?;
                self.wait(0, 4000).await?;
                self.start(vec![local]).await
            }
            Mistake::Rivals => {
                self.crash_all().await?;
                self.lose_log().await?;
                for node in &all {
                    self.run_command(&recover, *node).await?;
                }
                others.into_iter().try_for_each(|node| self.cut_off(node))?;
                self.start(all).await?;
                self.wait(2000, 5000).await
            }
        }
    }

    async fn crash_all(&mut self) -> Result<(), Violation> {
        for node in self.nodes.cluster.nodes() {
            self.nodes.crash(node, Crash::PowerLossDuringWriteback).await?;
        }
        Ok(())
    }

    async fn wait(&mut self, least_ms: u64, most_ms: u64) -> Result<(), Violation> {
        self.nodes.advance(self.nodes.cluster.random_duration(least_ms, most_ms)).await
    }
}
