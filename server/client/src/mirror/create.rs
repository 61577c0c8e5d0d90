//! Creates a mirror, and changes the topics that it selects.

use quorate_metadata::{
    command::NoOp,
    mirror::{
        MirrorError, MirrorSpec, NoticeKind, Wave, action::MirrorAction, matches_any, report::CheckReport,
    },
};

use super::{
    comparison::{self, Difference},
    requests, selection,
    session::Session,
    source,
    status::MirrorStatus,
    waves,
    wording::{self, ROWS_MAX, counted},
};
use crate::terminal::shell::quoted;

/// Excluded when all topics are promoted. The other patterns remain for a later migration.
pub(super) const ALL: &str = "*";

/// The options of `quorate mirror create`. Those that are absent keep their values, and begin with their defaults
/// for new patterns. The groups, the start, the replication factor and the tiering apply only to `topics`, if there are any.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Changes {
    /// Added to the patterns of an existing mirror.
    pub topics: Vec<String>,
    pub excluded_topics: Option<Vec<String>>,
    pub groups: Option<Vec<String>>,
    pub copies_access: Option<bool>,
    pub throttle: Option<u64>,
    pub from_ms: Option<i64>,
    pub replication_factor: Option<i32>,
    pub is_tiered: Option<bool>,
}

impl Changes {
    /// Returns the spec of the mirror `name` after these changes.
    pub fn apply(&self, name: &str, existing: Option<&MirrorStatus>) -> Result<MirrorSpec, String> {
        let mut spec = existing.map_or_else(|| MirrorSpec::new(name), |status| status.spec.clone());
        let was_closed = is_closed(&spec);
        let names = existing.map(|status| selection::names(&status.topics)).unwrap_or_default();
        if existing.is_some()
            && self.topics.iter().any(|pattern| was_closed || !matches_any(&spec.topics, pattern))
        {
            let owners = if was_closed { vec![ALL.to_owned()] } else { spec.topics.clone() };
            waves::confine(&mut spec, owners);
            if was_closed {
                waves::freeze(&mut spec, &names);
            }
        }
        if !self.topics.is_empty() {
            if existing.is_none() || was_closed {
                spec.topics.clear();
            }
            spec.excluded_topics.retain(|excluded| excluded != ALL && !self.topics.contains(excluded));
            spec.topics.retain(|pattern| !self.topics.contains(pattern));
            spec.topics.extend(self.topics.iter().cloned());
        }
        if let Some(excluded) = &self.excluded_topics {
            spec.excluded_topics.clone_from(excluded);
            spec.excluded_topics.extend((was_closed && self.topics.is_empty()).then(|| ALL.to_owned()));
        }
        spec.copies_access = self.copies_access.unwrap_or(spec.copies_access);
        spec.throttle = self.throttle.unwrap_or(spec.throttle);
        let mut given = Wave::default();
        if !spec.topics.iter().chain(&names).all(|selected| selection::matches(&self.topics, selected)) {
            given.topics.clone_from(&self.topics);
        }
        (given.groups, given.from_ms) = (self.groups.clone().map(Into::into), self.from_ms);
        (given.replication_factor, given.is_tiered) = (self.replication_factor, self.is_tiered);
        waves::set(&mut spec, given);
        if let Some(status) = existing {
            exclude_promoted(&mut spec, status);
        }
        spec.check().map(|()| spec)
    }
}

/// Creates or changes the mirror, and adds the source's topics to it.
pub async fn run(session: &mut Session<'_>, changes: &Changes) -> Result<(), String> {
    let existing = session.find().await?;
    if existing.is_none() || !changes.topics.is_empty() {
        let spec = changes.apply(&session.name, existing.as_ref())?;
        let checked =
            session.cluster.retry(async |cluster| requests::check_source(cluster, &spec, false).await);
        let reports = Box::pin(checked).await?;
        if let Some(report) = reports.iter().find(|report| !report.source_cluster.is_empty()) {
            let differences = Box::pin(preview(session, (spec, existing), &changes.topics, report)).await?;
            comparison::require(session, &differences)?;
            comparison::record(session, &differences);
        }
    }
    Box::pin(put(session, changes)).await
}

/// Returns the differences that the new copies of a mirror with `spec` will have. The operator's access to the source is optional.
pub(super) async fn preview(
    session: &mut Session<'_>,
    (spec, existing): (MirrorSpec, Option<MirrorStatus>),
    patterns: &[String],
    report: &CheckReport,
) -> Result<Vec<Difference>, String> {
    let status = MirrorStatus { spec, ..existing.unwrap_or_default() };
    let mut source = source::open_briefly(session.cluster, &session.source_access, report).await.ok();
    let mut names = match &mut source {
        Some(source) => {
            source.timeout = session.cluster.timeout;
            Vec::from_iter(source::list_topics(source).await?.into_keys())
        }
        None => Vec::new(),
    };
    names.extend(report.topics.iter().map(|topic| topic.name.clone()));
    // The login may not see the topics.
    if names.is_empty() && !report.lacks_authorizer {
        names = if patterns.is_empty() { status.spec.topics.clone() } else { patterns.to_vec() };
    }
    names.retain(|name| {
        status.topic(name).is_none() && status.spec.selects_topic(name) && selection::matches(patterns, name)
    });
    names.sort();
    names.dedup();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    Box::pin(comparison::copies::preview(session, source.as_mut(), (&status, &names), report)).await
}

/// As [`run`], without the comparison.
pub(super) async fn put(session: &mut Session<'_>, changes: &Changes) -> Result<(), String> {
    let existing = session.find().await?;
    let spec = changes.apply(&session.name, existing.as_ref())?;
    let verb = match &existing {
        None => "was created",
        Some(status) if status.spec == spec => "exists",
        Some(_) => "was changed",
    };
    if existing.is_none_or(|status| status.spec != spec) {
        session.alter(MirrorAction::Put(spec.clone())).await?;
        if !spec.waves.is_empty() && session.status().await?.spec.waves.is_empty() {
            return Err(format!(
                "mirror '{}' {verb} without its options: {}",
                session.name,
                MirrorError::NoWaves
            ));
        }
    }
    if let Err(problem) = refresh(session).await {
        return Err(format!(
            "mirror '{}' {verb}, but {problem}; see {}",
            session.name,
            session.command("check", "")
        ));
    }
    let status = session.status().await?;
    let copies = Vec::from_iter(status.copies().cloned());
    session.operator.show(&format!(
        "mirror '{}' {verb}, and copies {}",
        session.name,
        wording::extent(&copies)
    ));
    if is_closed(&status.spec) {
        let command = session.command("create", "--topics PATTERN");
        session.operator.warn(&format!("it adds no topics since its promotion: {command} selects some"));
    } else if status.topics.is_empty() && status.notices.is_empty() {
        session.operator.warn("the source has no such topic yet, or hides it from the login of the nodes");
    }
    let notices = status.notices.iter().filter(|notice| notice.kind() != NoticeKind::Config);
    let notices = wording::grouped(notices.map(|notice| (&notice.topic, &notice.text)));
    notices.iter().take(ROWS_MAX).for_each(|notice| session.operator.warn(notice));
    if notices.len() > ROWS_MAX {
        let more = counted(notices.len() - ROWS_MAX, "further notice");
        session.operator.warn(&format!("{more}: see {}", session.command("status", "")));
    }
    Ok(())
}

/// Lets the controller compare the topics, partitions and configs with the source now.
pub(super) async fn refresh(session: &mut Session<'_>) -> Result<(), String> {
    session.alter(MirrorAction::Refresh(NoOp {})).await
}

/// Returns whether the mirror adds no further topics.
pub(super) fn is_closed(spec: &MirrorSpec) -> bool {
    spec.topics.is_empty() || spec.excluded_topics.iter().any(|excluded| excluded == ALL)
}

/// Keeps the mirror from copying the promoted topics again, and any new topic once all are promoted. Conflicts that
/// `patterns` has left out keep it open.
pub(super) async fn close(
    session: &mut Session<'_>,
    status: &MirrorStatus,
    patterns: &[String],
) -> Result<(), String> {
    let spec = closed(status, patterns);
    if spec == status.spec { Ok(()) } else { session.alter(MirrorAction::Put(spec)).await }
}

/// Lets a closed mirror add new topics again.
pub(super) async fn reopen(session: &mut Session<'_>, status: &MirrorStatus) -> Result<(), String> {
    if !is_closed(&status.spec) {
        return Ok(());
    }
    let mut spec = status.spec.clone();
    spec.excluded_topics.retain(|excluded| excluded != ALL);
    exclude_promoted(&mut spec, status);
    session.alter(MirrorAction::Put(spec)).await
}

/// Returns the command that excludes `topic`, and keeps the other exclusions.
pub(super) fn exclusion_command(session: &Session<'_>, status: &MirrorStatus, topic: &str) -> String {
    let kept = status.spec.excluded_topics.iter().filter(|excluded| status.topic(excluded).is_none());
    let excluded = Vec::from_iter(kept.map(String::as_str).chain([topic])).join(",");
    session.command("create", &format!("--exclude-topics {}", quoted(excluded)))
}

fn closed(status: &MirrorStatus, patterns: &[String]) -> MirrorSpec {
    let mut spec = status.spec.clone();
    let has_rest = status.copies().next().is_some()
        || (!patterns.is_empty() && selection::conflicts(status, &[]).next().is_some());
    if !has_rest && !is_closed(&spec) {
        spec.excluded_topics.push(ALL.to_owned());
    }
    exclude_promoted(&mut spec, status);
    spec
}

/// Otherwise a promoted topic that is deleted here would be copied again. One that is a copy again is included.
fn exclude_promoted(spec: &mut MirrorSpec, status: &MirrorStatus) {
    spec.excluded_topics.retain(|name| !status.topic(name).is_some_and(|topic| topic.state.is_copy()));
    let promoted =
        status.topics.iter().filter(|topic| !topic.state.is_copy() && spec.selects_topic(&topic.name));
    let promoted = Vec::from_iter(promoted.map(|topic| topic.name.clone()));
    spec.excluded_topics.extend(promoted);
}

#[cfg(test)]
mod tests {
    use quorate_metadata::mirror::MirrorState::{Mirroring, Promoted};

    use super::*;
    use crate::mirror::testing::{mirror, topic};

    fn selected(spec: &MirrorSpec) -> String {
        ["a", "b", "c"].into_iter().filter(|name| spec.selects_topic(name)).collect()
    }

    fn adding(pattern: &str) -> Changes {
        Changes { topics: vec![pattern.to_owned()], ..Changes::default() }
    }

    #[test]
    fn topics_are_added_and_absent_options_stay() {
        let mut status = mirror(Vec::new());
        status.spec = Changes { throttle: Some(7), ..adding("a") }.apply("source", None).unwrap();
        status.spec.excluded_topics.push("b".into());
        let spec = adding("b").apply("source", Some(&status)).unwrap();
        assert_eq!(
            (selected(&status.spec).as_str(), selected(&spec).as_str(), spec.throttle),
            ("a", "ab", 7)
        );
    }

    #[test]
    fn the_options_of_a_command_stay_with_its_topics() {
        let first = Changes { from_ms: Some(7), groups: Some(vec!["g".into()]), ..adding("a*") };
        let options = |spec: &MirrorSpec| {
            ["a", "a2", "b"]
                .map(|name| format!("{} {}", spec.options(name).from_ms, spec.options(name).groups.concat()))
        };
        let mut status = mirror(vec![topic("a", Mirroring)]);
        status.spec = first.apply("source", None).unwrap();
        assert_eq!(
            (first.apply("source", Some(&status)).as_ref(), status.spec.waves.len()),
            (Ok(&status.spec), 0)
        );
        let second = Changes { groups: Some(vec!["h".into()]), ..adding("b") };
        let open = second.apply("source", Some(&status)).unwrap();
        assert_eq!(options(&open), ["7 g", "7 g", "0 h"]);

        status.topics[0].state = Promoted;
        status.spec = closed(&status, &[]);
        assert_eq!(options(&adding("*").apply("source", Some(&status)).unwrap()), ["7 g", "0 *", "0 *"]);
        status.spec = open;
        assert_eq!(second.apply("source", Some(&status)).as_ref(), Ok(&status.spec));
        let all = Changes { from_ms: Some(9), ..Changes::default() };
        assert_eq!(options(&all.apply("source", Some(&status)).unwrap()), ["9 g", "9 g", "9 h"]);
    }

    #[test]
    fn a_promoted_topic_is_never_selected_again_and_the_last_one_closes_the_mirror() {
        let mut status = mirror(vec![topic("a", Promoted), topic("b", Mirroring)]);
        status.spec.excluded_topics.push("b".into());
        assert_eq!(selected(&closed(&status, &[])), "bc");
        status.spec.excluded_topics.clear();
        status.topics[1].state = Promoted;
        status.spec = closed(&status, &[]);
        let excluding = Changes { excluded_topics: Some(vec!["x".into()]), ..Changes::default() };
        let after = [Changes::default(), excluding, adding("*")]
            .map(|changes| changes.apply("source", Some(&status)));
        assert_eq!(after.map(|spec| selected(&spec.unwrap())), ["", "", "c"]);
    }
}
