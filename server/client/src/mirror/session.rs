//! The context of a procedure: the cluster, the mirror, the way to its source, and the operator.

use std::{collections::BTreeSet, time::Duration};

use quorate_consensus::runtime::Moment;
use quorate_metadata::mirror::{
    MirrorSpec, MirrorState,
    action::{MirrorAction, SetState, TopicEnds},
    check_name,
    report::CheckReport,
};
use quorate_protocol::bodies::MetadataResponse;

use super::{
    difference_kind::DifferenceKind,
    operator::Operator,
    requests,
    source::{self, SourceAccess},
    status::{MirrorStatus, Overview, TopicStatus},
    wording::{self, ROWS_MAX, some_of},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, topics_request},
    terminal::units::duration,
};

/// A wait polls after a tenth of its time so far, within these limits.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

pub struct Session<'a> {
    /// The cluster that has the mirror.
    pub cluster: &'a mut ClusterClient,
    pub operator: &'a mut dyn Operator,
    /// The name of the mirror and of its source.
    pub name: String,
    pub source_access: SourceAccess,
    /// The flags with which a suggested command reaches both clusters, each after a space.
    pub flags: String,
    /// The differences between the clusters that do not stop a procedure.
    pub accepted: BTreeSet<DifferenceKind>,
    /// The source's `allow.everyone.if.no.acl.found`, for a source that hides it.
    pub allows_everyone: Option<bool>,
    /// That value, if a comparison has found it.
    pub(super) found_allows_everyone: Option<bool>,
    /// The differences that were shown.
    pub(super) shown: BTreeSet<String>,
    /// The index of the last change. Reports of earlier images are ignored.
    index: u64,
}

/// The beginning and the limit of a wait.
#[derive(Clone, Copy)]
pub struct Wait {
    begun: Moment,
    limit: Option<Duration>,
}

impl<'a> Session<'a> {
    pub fn new(cluster: &'a mut ClusterClient, name: &str, operator: &'a mut dyn Operator) -> Self {
        let (name, source_access) = (name.to_owned(), SourceAccess::default());
        Self {
            cluster,
            operator,
            name,
            source_access,
            flags: String::new(),
            accepted: BTreeSet::new(),
            allows_everyone: None,
            found_allows_everyone: None,
            shown: BTreeSet::new(),
            index: 0,
        }
    }

    /// Describes the mirror, with all changes of this session. It is an error if there is none.
    pub async fn try_status(&mut self) -> Result<MirrorStatus, Error> {
        self.describe(false).await?.ok_or_else(|| self.no_mirror())
    }

    /// Describes the mirror with all changes so far, also those of others and those whose response was lost.
    pub(super) async fn current_status(&mut self) -> Result<MirrorStatus, Error> {
        // All brokers that respond may be behind. An empty change gives the index that they must reach.
        self.try_alter(MirrorAction::SetState(SetState::new(MirrorState::Mirroring, Vec::new()))).await?;
        self.try_status().await
    }

    /// As [`Session::status`], after each broker has imported the offsets of the groups once more.
    pub async fn try_import_offsets(&mut self) -> Result<MirrorStatus, Error> {
        self.describe(true).await?.ok_or_else(|| self.no_mirror())
    }

    /// Returns `None` if the source is defined, and has no mirror.
    pub async fn try_find(&mut self) -> Result<Option<MirrorStatus>, Error> {
        self.describe(false).await
    }

    /// Changes the mirror, with retries.
    pub async fn try_alter(&mut self, action: MirrorAction) -> Result<(), Error> {
        self.index = self.index.max(Box::pin(requests::try_alter(self.cluster, &self.name, action)).await?);
        Ok(())
    }

    /// Changes the state of all `topics` or of none, except to [`MirrorState::Promoted`].
    pub async fn try_set_state(&mut self, state: MirrorState, topics: &[TopicStatus]) -> Result<(), Error> {
        if topics.is_empty() {
            return Ok(());
        }
        let topics = topics.iter().map(|topic| TopicEnds::new(topic.id, [])).collect();
        self.try_alter(MirrorAction::SetState(SetState::new(state, topics))).await
    }

    /// Connects to the source with the operator's login, and checks its cluster id.
    pub async fn try_open_source(&self, status: &MirrorStatus) -> Result<ClusterClient, Error> {
        let (servers, id) = (&status.bootstrap_servers, &status.source_cluster);
        Box::pin(source::try_open(self.cluster, &self.source_access, servers, id)).await
    }

    /// As [`Session::open_source`], also without a mirror, and with a short timeout for the first response.
    pub(super) async fn open_briefly(&self, servers: &[String], id: &str) -> Result<ClusterClient, Error> {
        let brief = ClusterClient::new("", source::BRIEF_TIMEOUT, self.cluster.runtime.clone());
        let source = Box::pin(source::try_open(&brief, &self.source_access, servers, id)).await?;
        Ok(source.with_timeout(self.cluster.timeout))
    }

    /// Returns a command line for this mirror, in quotes: `'quorate mirror VERB NAME FLAGS ARGUMENTS'`.
    pub fn command(&self, verb: &str, arguments: &str) -> String {
        wording::command(verb, &self.name, &self.flags, arguments)
    }

    /// Fails with the remedy if a partition of `topics` is halted.
    pub fn check_halts(&mut self, topics: &[TopicStatus]) -> Result<(), String> {
        let mut halts = wording::halts(topics, &|verb, arguments| self.command(verb, arguments)).into_iter();
        let Some(first) = halts.next() else { return Ok(()) };
        halts.take(ROWS_MAX).for_each(|halt| self.operator.warn(&halt));
        Err(first)
    }

    /// Shows each line of a text whose parts are escaped, such as a table.
    pub fn show_lines(&mut self, text: &str) {
        text.lines().for_each(|line| self.operator.show(line));
    }

    /// Shows a [`wording::short_table`], unless it has no rows.
    pub(super) fn show_table<const COLUMNS: usize>(
        &mut self,
        header: [&str; COLUMNS],
        rows: impl IntoIterator<Item = [String; COLUMNS]>,
    ) {
        let rows = Vec::from_iter(rows);
        if !rows.is_empty() {
            self.show_lines(&wording::short_table(header, &rows));
        }
    }

    pub fn now(&self) -> Moment {
        self.cluster.runtime.clock.now()
    }

    /// Begins a wait, which ends with an error after `limit`.
    pub fn wait(&self, limit: Option<Duration>) -> Wait {
        Wait { begun: self.now(), limit }
    }

    /// Shows `waiting for {awaited}`, and sleeps until the next poll. Fails after the limit, or an interruption.
    pub async fn try_pause(&mut self, wait: Wait, awaited: &str) -> Result<(), Error> {
        self.operator.progress(&format!("waiting for {awaited}"), None);
        self.try_sleep(wait, awaited).await
    }

    /// As [`Session::pause`], and shows nothing.
    pub async fn try_sleep(&mut self, wait: Wait, awaited: &str) -> Result<(), Error> {
        let elapsed = self.now().since(wait.begun);
        if let Some(limit) = wait.limit.filter(|limit| elapsed >= *limit) {
            return Err(format!("timed out after {} while waiting for {awaited}", duration(limit)).into());
        }
        self.cluster.runtime.clock.sleep((elapsed / 10).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX)).await;
        Ok(self.check_interrupt()?)
    }

    pub fn check_interrupt(&mut self) -> Result<(), String> {
        if self.operator.is_interrupted() { Err("interrupted".to_owned()) } else { Ok(()) }
    }

    /// See [`requests::check_source`]. The topics are examined too.
    pub(super) async fn check_source(&mut self, spec: &MirrorSpec) -> Result<Vec<CheckReport>, Error> {
        let check = async |cluster: &mut ClusterClient| requests::check_source(cluster, spec, true).await;
        Box::pin(self.cluster.with_retries(check)).await
    }

    /// Returns the report of a node that reads the source. Waits for one, unless it `is_optional`.
    pub(super) async fn read_source(
        &mut self,
        spec: &MirrorSpec,
        is_optional: bool,
    ) -> Result<Option<CheckReport>, Error> {
        let command = self.command("check", "");
        let read = async |cluster: &mut ClusterClient| {
            let reports = requests::check_source(cluster, spec, false).await?;
            let report = reports.iter().find(|report| !report.source_cluster.is_empty());
            if report.is_some() || is_optional {
                return Ok(report.cloned());
            }
            let finding = reports.iter().flat_map(|report| &report.findings).next();
            let cause = finding.map_or("no node reaches it", |finding| &finding.text);
            Err(AttemptError::Retriable(format!(
                "the source {} cannot be read: {cause}; see {command}",
                spec.name
            )))
        };
        Box::pin(self.cluster.with_retries(read)).await
    }

    /// Requests the id and the brokers of this cluster.
    pub(super) async fn brokers_metadata(&mut self) -> Result<MetadataResponse, Error> {
        let request = topics_request(Some(Vec::new()));
        Box::pin(self.cluster.with_retries(async |cluster| cluster.send(&request).await)).await
    }

    async fn describe(&mut self, imports_offsets: bool) -> Result<Option<MirrorStatus>, Error> {
        check_name(&self.name)?;
        let described = self.cluster.with_retries(async |cluster| {
            requests::describe(cluster, &self.name, imports_offsets, self.index).await
        });
        let Overview { mut mirrors, unused_sources } = Overview::merge(Box::pin(described).await?);
        if mirrors.is_empty() && !unused_sources.contains(&self.name) {
            return Err(self.unknown_source(&unused_sources).into());
        }
        Ok(mirrors.pop())
    }

    /// `verb` is that of the command which shows the reason.
    pub(super) fn no_topics(&self, verb: &str) -> Error {
        format!("mirror '{}' has no topics: see {}", self.name, self.command(verb, "")).into()
    }

    fn no_mirror(&self) -> Error {
        format!("source '{}' has no mirror: run {}", self.name, self.command("create", "")).into()
    }

    fn unknown_source(&self, unused_sources: &[String]) -> String {
        let known = match unused_sources {
            [] => String::new(),
            sources => format!(" (the nodes have {})", some_of(sources)),
        };
        format!(
            "unknown source '{0}'{known}: put the file {0}.properties with its bootstrap.servers into \
             quorate.mirror.sources.dir on each node; 'quorate dev --mirror HOST:PORT' defines one named 'source'",
            self.name
        )
    }
}
