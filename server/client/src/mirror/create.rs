//! Creates a mirror, and changes the topics that it selects.

use quorate_metadata::{
    command::NoOp,
    mirror::{MirrorSpec, NoticeKind, action::MirrorAction},
};

use super::{
    selection,
    session::Session,
    status::MirrorStatus,
    wording::{self, ROWS_MAX, counted},
};
use crate::terminal::shell::quoted;

/// Excluded when all topics are promoted. The other patterns remain for a later migration.
const ALL: &str = "*";

/// The options of `quorate mirror create`. Those that are absent keep their values.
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
        spec.groups = self.groups.clone().unwrap_or(spec.groups);
        spec.copies_access = self.copies_access.unwrap_or(spec.copies_access);
        spec.throttle = self.throttle.unwrap_or(spec.throttle);
        spec.from_ms = self.from_ms.unwrap_or(spec.from_ms);
        spec.replication_factor = self.replication_factor.unwrap_or(spec.replication_factor);
        spec.is_tiered = self.is_tiered.unwrap_or(spec.is_tiered);
        if let Some(status) = existing {
            exclude_promoted(&mut spec, status);
        }
        spec.check().map(|()| spec)
    }
}

/// Creates or changes the mirror, and adds the source's topics to it.
pub async fn run(session: &mut Session<'_>, changes: &Changes) -> Result<(), String> {
    let existing = session.find().await?;
    let spec = changes.apply(&session.name, existing.as_ref())?;
    let verb = match &existing {
        None => "was created",
        Some(status) if status.spec == spec => "exists",
        Some(_) => "was changed",
    };
    if existing.is_none_or(|status| status.spec != spec) {
        session.alter(MirrorAction::Put(spec)).await?;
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
