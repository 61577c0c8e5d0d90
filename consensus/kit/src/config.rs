//! The configuration of a voter, and the limits of all Raft backends.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, time::Duration};

use quorate_consensus::{
    StartError,
    ids::{DirectoryId, NodeId},
    runtime::{Connection, Runtime},
};
use tokio::sync::mpsc;

/// The recipe of `docs/raft.md` for a voter whose votes or entries are lost. Its records remain.
macro_rules! replacement_steps {
    ($exception:literal) => {
        concat!(
            "run 'quorate log-dirs accept-loss FILE' (FILE is this node's configuration)",
            $exception,
            ", start the node, and replace the voter: 'quorate consensus remove-voter NODE', then 'quorate consensus add-voter \
             NODE HOST:PORT'. This needs a majority of other voters: without one, keep the files and run 'quorate consensus \
             recover FILE' instead"
        )
    };
}
/// For the end of an error message: replaces a voter whose disk has damaged or lost what was written.
pub const REPLACE_DISK_AND_VOTER: &str = concat!(
    "replace the disk with an empty one, ",
    replacement_steps!(" unless all its directories are empty then")
);
/// For the end of an error message: replaces a voter whose votes or entries are lost or wrong, on the same disk.
pub const REPLACE_VOTER: &str = concat!(
    "delete the directory 'consensus' in metadata.log.dir (default: the first of log.dirs), ",
    replacement_steps!("")
);
/// The commands that replace a voter whose log directories were emptied, and which runs.
#[must_use]
pub fn replace_voter(node: NodeId) -> String {
    format!(
        "replace the voter: 'quorate consensus remove-voter {node}', then 'quorate consensus add-voter {node} HOST:PORT'. \
         If half of the voters have lost their disks, use 'quorate consensus recover': see docs/recovery.md"
    )
}

/// The largest entry, in bytes.
pub const MAX_ENTRY_BYTES: usize = 1 << 20;
/// Entries sent to a peer in one message, in bytes (one entry may be larger by its frame).
pub const MESSAGE_ENTRIES_BYTES: u64 = 1 << 20;
/// The largest message: [`MESSAGE_ENTRIES_BYTES`] or one entry of [`MAX_ENTRY_BYTES`], and their frames.
pub const MESSAGE_BYTES: usize = 4 << 20;
/// The default of [`VoterConfig::catch_up_entries`].
pub const CATCH_UP_ENTRIES: u64 = 10_000;
/// The size of a segment of the log. Old entries are deleted by whole segments, so that it limits what is kept longer.
pub const SEGMENT_BYTES: u64 = 8 << 20;

/// The least heartbeat interval: a fifth of the least election timeout, 10 ms.
const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(2);

/// The heartbeat interval and the election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timings {
    /// Time between two heartbeats of a leader.
    pub heartbeat: Duration,
    /// A follower campaigns after a random time between `election_min` and `election_max` without a heartbeat.
    pub election_min: Duration,
    pub election_max: Duration,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(500),
            election_max: Duration::from_millis(1000),
        }
    }
}

/// The configuration of a voter.
pub struct VoterConfig {
    /// This node.
    pub node: NodeId,
    /// The id of the log directory that contains votes and entries. A voter that returns with another one is rejected.
    pub directory_id: DirectoryId,
    /// The directory of this backend, below that log directory. Nothing else uses it.
    pub dir: PathBuf,
    /// The voters in `controller.quorum.voters` and their endpoints (`host:port`). All of them bootstrap a new cluster.
    pub voters: BTreeMap<NodeId, String>,
    /// Accepted connections that begin with [`crate::transport::PREAMBLE`], of which nothing has been read.
    pub incoming: mpsc::Receiver<(Connection, SocketAddr)>,
    /// Heartbeat interval and election timeout.
    pub timings: Timings,
    /// Entries before a snapshot that are kept, so that slow followers and readers need no snapshot.
    pub catch_up_entries: u64,
    /// Clock, disk, network, randomness and tasks.
    pub runtime: Runtime,
}

impl VoterConfig {
    /// Validates the configuration.
    ///
    /// # Errors
    /// [`StartError::Config`], which names the key.
    pub fn check(&self) -> Result<(), StartError> {
        let problem = if self.node.0 < 0 {
            format!("node.id is {}; it must be 0 or more", self.node)
        } else if self.voters.is_empty() {
            "controller.quorum.voters is empty; list every voter".to_owned()
        } else if let Some(voter) = self.voters.keys().find(|voter| voter.0 < 0) {
            format!("controller.quorum.voters lists the node {voter}; ids are 0 or more")
        } else if let Some((voter, _)) = self.voters.iter().find(|(_, endpoint)| !endpoint.contains(':')) {
            format!("controller.quorum.voters contains no host:port for node {voter}")
        } else {
            return self.timings.check();
        };
        Err(StartError::Config(problem))
    }
}

/// Parses the option `tail` of a plugin, see [`VoterConfig::catch_up_entries`].
///
/// # Errors
/// [`StartError::Config`] if the text is not a number.
pub fn parse_catch_up_entries(text: Option<&str>) -> Result<u64, StartError> {
    text.map_or(Ok(CATCH_UP_ENTRIES), |text| parse_option("tail", text))
}

fn parse_option(name: &str, text: &str) -> Result<u64, StartError> {
    text.parse().map_err(|_| StartError::Config(format!("consensus.plugin.{name}={text}: not a number")))
}

impl Timings {
    /// Timings for an election timeout between `election_min` and twice as much. The heartbeat interval is at most a fifth
    /// of it, so that a few lost heartbeats start no election.
    #[must_use]
    pub fn with_election_timeout(election_min: Duration) -> Self {
        let heartbeat = Self::default().heartbeat.min(election_min / 5);
        Self { heartbeat, election_min, election_max: election_min.saturating_mul(2) }
    }

    /// Parses the option `election.timeout.ms` of a plugin.
    ///
    /// # Errors
    /// [`StartError::Config`] if the text is not a number, or too small.
    pub fn parse_election_timeout(text: Option<&str>) -> Result<Self, StartError> {
        let Some(text) = text else { return Ok(Self::default()) };
        let election_min = Duration::from_millis(parse_option("election.timeout.ms", text)?);
        let timings = Self::with_election_timeout(election_min);
        if timings.heartbeat < HEARTBEAT_INTERVAL_MIN {
            let problem = format!("consensus.plugin.election.timeout.ms={text}: must be 10 or more");
            return Err(StartError::Config(problem));
        }
        Ok(timings)
    }

    fn check(&self) -> Result<(), StartError> {
        let problem = if self.heartbeat < HEARTBEAT_INTERVAL_MIN {
            "the election timeout must be 10 ms or more"
        } else if self.election_min < self.heartbeat * 2 {
            "the least election timeout must be twice the heartbeat interval or more"
        } else if self.election_max < self.election_min + self.heartbeat {
            "the election timeouts must lie a heartbeat interval apart or more, or elections collide"
        } else {
            return Ok(());
        };
        Err(StartError::Config(problem.to_owned()))
    }

    /// Returns the interval at which an engine runs: half a heartbeat interval.
    #[must_use]
    pub fn tick(&self) -> Duration {
        self.heartbeat / 2
    }

    /// Converts a duration to ticks, at least one.
    #[must_use]
    pub fn ticks(&self, duration: Duration) -> usize {
        let ticks = duration.as_nanos().div_ceil(self.tick().as_nanos().max(1));
        usize::try_from(ticks).unwrap_or(usize::MAX).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_too_short_election_timeout_is_rejected_with_its_key() {
        assert!(Timings::parse_election_timeout(Some("10")).unwrap().check().is_ok());
        let error = Timings::parse_election_timeout(Some("9")).unwrap_err().to_string();
        assert!(error.contains("consensus.plugin.election.timeout.ms=9"), "{error}");
    }
}
