//! Creates a mirror, and changes the topics that it selects.

use std::collections::BTreeMap;

use quorate_metadata::{
    command::NoOp,
    mirror::{
        MirrorError, MirrorSpec, NoticeKind, TopicOptions, Wave,
        action::{MirrorAction, UpdateTopics},
        matches_any,
        report::CheckReport,
    },
};

use super::{
    comparison::{self, Difference},
    difference_kind::DifferenceKind,
    selection,
    session::Session,
    source,
    status::MirrorStatus,
    wording::{self, ROWS_MAX, counted},
};
pub use crate::released::create::*;
use crate::{Error, terminal::shell::quoted};

/// Excluded when all topics are promoted. The other patterns remain for a later migration.
pub(super) const ALL: &str = "*";

/// The options of `quorate mirror create`. Those that are absent keep their values, and have their defaults for topics that `topics`
/// adds. The groups, the start, the replication factor and the tiering apply only to `topics`, and to no promoted topic.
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
        let mut selected = self.topics.clone();
        selected.retain(|pattern| existing.is_some() && spec.selects_topic(pattern));
        if !self.topics.is_empty() {
            if existing.is_none() || was_closed {
                spec.topics.clear();
            }
            spec.excluded_topics.retain(|excluded| excluded != ALL && !self.topics.contains(excluded));
            spec.departed_topics.retain(|departed| !self.topics.contains(departed));
            spec.topics.retain(|pattern| !self.topics.contains(pattern));
            spec.topics.extend(self.topics.iter().cloned());
        }
        if let Some(excluded) = &self.excluded_topics {
            // The exclusions of other waves stay.
            spec.excluded_topics.retain(|old| {
                !excluded.contains(old) && (old == ALL || !selection::matches(&self.topics, old))
            });
            spec.excluded_topics.extend(excluded.iter().cloned());
        }
        spec.copies_access = self.copies_access.unwrap_or(spec.copies_access);
        spec.throttle = self.throttle.unwrap_or(spec.throttle);
        self.set_options(&mut spec, &selected);
        if let Some(status) = existing {
            exclude_promoted(&mut spec, status);
        }
        spec.check().map(|()| spec)
    }

    /// Returns `options` with those of these changes.
    pub(super) fn replace(&self, options: &TopicOptions) -> TopicOptions {
        let mut options = options.clone();
        options.groups = self.groups.clone().unwrap_or(options.groups);
        options.from_ms = self.from_ms.unwrap_or(options.from_ms);
        options.replication_factor = self.replication_factor.unwrap_or(options.replication_factor);
        options.is_tiered = self.is_tiered.unwrap_or(options.is_tiered);
        options
    }

    /// Sets the options for new copies. A wave exists only while it differs from the mirror, which earlier releases can store.
    /// The patterns that were `selected` before, and the waves within them, each keep the options that this command does not give.
    fn set_options(&self, spec: &mut MirrorSpec, selected: &[String]) {
        if self.topics.is_empty() {
            spec.set_own_options(self.replace(&spec.own_options()));
            return spec.waves.iter_mut().for_each(|wave| wave.options = self.replace(&wave.options));
        }
        let within = spec.waves.iter().flat_map(|wave| &wave.topics).filter(|old| matches_any(selected, old));
        let defaults = MirrorSpec::new("");
        // The last wave that matches applies, so the narrower patterns follow the wider ones.
        let waves = BTreeMap::from_iter(self.topics.iter().chain(within).map(|pattern| {
            let before = if matches_any(selected, pattern) { &*spec } else { &defaults }.options(pattern);
            ((pattern.replace('*', "").len(), !pattern.contains('*'), pattern.clone()), self.replace(&before))
        }));
        spec.waves.retain_mut(|wave| {
            wave.topics.retain(|old| !matches_any(&self.topics, old));
            !wave.topics.is_empty()
        });
        if let Some(widest) = waves.values().next()
            && spec.topics.iter().all(|pattern| matches_any(&self.topics, pattern))
        {
            spec.waves.clear();
            spec.set_own_options(widest.clone());
        }
        let own = spec.own_options();
        for ((.., pattern), options) in waves {
            match spec.waves.last_mut() {
                None if options == own => {}
                Some(last) if last.options == options => last.topics.push(pattern),
                _ => spec.waves.push(Wave::new(vec![pattern], options)),
            }
        }
    }
}

/// Creates or changes the mirror, and adds the source's topics to it.
pub async fn try_run(session: &mut Session<'_>, changes: &Changes) -> Result<(), Error> {
    let existing = session.try_find().await?;
    let spec = changes.apply(&session.name, existing.as_ref())?;
    let selection =
        |spec: &MirrorSpec| [&spec.topics, &spec.excluded_topics, &spec.departed_topics].map(Clone::clone);
    if existing.as_ref().is_none_or(|status| selection(&status.spec) != selection(&spec)) {
        // Topics can be excluded while the source is down.
        let only_excludes = existing.as_ref().is_some_and(|status| {
            changes.topics.is_empty()
                && status.spec.excluded_topics.iter().all(|excluded| spec.excluded_topics.contains(excluded))
        });
        if let Some(report) = session.read_source(&spec, only_excludes).await? {
            let differences = Box::pin(preview(session, (spec, existing), &changes.topics, &report)).await?;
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
) -> Result<Vec<Difference>, Error> {
    let before = existing.as_ref().map(|status| status.spec.clone()).unwrap_or_default();
    let status = MirrorStatus { spec, ..existing.unwrap_or_default() };
    let mut source = session.open_briefly(&report.bootstrap_servers, &report.source_cluster).await.ok();
    let mut names = match &mut source {
        Some(source) => Vec::from_iter(source::list_topics(source).await?.into_keys()),
        None => Vec::new(),
    };
    names.extend(report.topics.iter().map(|topic| topic.name.clone()));
    // The login may not see the topics.
    if names.is_empty() && !report.lacks_authorizer {
        names = if patterns.is_empty() { status.spec.topics.clone() } else { patterns.to_vec() };
    }
    let is_named = |name: &String| selection::matches(patterns, name) || !before.selects_topic(name);
    names.retain(|name| status.topic(name).is_none() && status.spec.selects_topic(name) && is_named(name));
    names.sort();
    names.dedup();
    // Without a topic, the comparison only finds the source's default for later ones.
    let differences =
        Box::pin(comparison::copies::preview(session, source.as_mut(), (&status, &names), report)).await?;
    Ok(if names.is_empty() { Vec::new() } else { differences })
}

/// As [`run`], without the comparison.
pub(super) async fn put(session: &mut Session<'_>, changes: &Changes) -> Result<(), Error> {
    let existing = session.try_find().await?;
    let mut spec = changes.apply(&session.name, existing.as_ref())?;
    set_exposed(&mut spec, &changes.topics, session.accepted.contains(&DifferenceKind::Access));
    spec.source_allows_everyone =
        session.found_allows_everyone.or(session.allows_everyone).or(spec.source_allows_everyone);
    let is_changed = existing.as_ref().is_none_or(|status| status.spec != spec);
    if is_changed {
        session.try_alter(MirrorAction::Put(spec.clone())).await?;
    }
    let (status, mut updates) = (session.try_status().await?, Vec::<(TopicOptions, Vec<_>)>::new());
    if status.spec.waves.is_empty() && !spec.waves.is_empty() {
        return Err(format!(
            "mirror '{}' was changed without its options: {}",
            session.name,
            MirrorError::NoWaves
        )
        .into());
    }
    for copy in
        status.copies().filter(|copy| copy.has_own_options && selection::matches(&changes.topics, &copy.name))
    {
        let options = changes.replace(&copy.options);
        match updates.iter_mut().find(|(known, _)| *known == options) {
            Some((_, ids)) => ids.push(copy.id),
            None => updates.extend((options != *copy.options).then(|| (options, vec![copy.id]))),
        }
    }
    let verb = match (&existing, is_changed || !updates.is_empty()) {
        (None, _) => "was created",
        (_, true) => "was changed",
        (_, false) => "exists",
    };
    for (options, ids) in updates {
        session.try_alter(MirrorAction::UpdateTopics(UpdateTopics::options(ids, options))).await?;
    }
    if let Err(problem) = refresh(session).await {
        return Err(problem.map(|problem| {
            format!("mirror '{}' {verb}, but {problem}; see {}", session.name, session.command("check", ""))
        }));
    }
    let status = session.try_status().await?;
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

/// Gives `--accept access`, or its absence, to the later topics that match the `patterns` of its command.
fn set_exposed(spec: &mut MirrorSpec, patterns: &[String], is_accepted: bool) {
    let patterns = if patterns.is_empty() && is_accepted { spec.topics.as_slice() } else { patterns };
    let may_cover =
        |wide: &str, other: &str| wide.split_once('*').is_some_and(|(prefix, _)| other.starts_with(prefix));
    spec.exposed_topics.retain(|old| {
        !matches_any(patterns, old)
            && (is_accepted || !patterns.iter().any(|new| may_cover(old, new) || may_cover(new, old)))
    });
    spec.exposed_topics.extend(patterns.iter().filter(|_| is_accepted).cloned());
}

/// Lets the controller compare the topics, partitions and configs with the source now.
pub(super) async fn refresh(session: &mut Session<'_>) -> Result<(), Error> {
    session.try_alter(MirrorAction::Refresh(NoOp {})).await
}

/// Returns whether the mirror adds no further topics.
pub(super) fn is_closed(spec: &MirrorSpec) -> bool {
    spec.topics.is_empty() || spec.excluded_topics.iter().any(|excluded| excluded == ALL)
}

/// Keeps the mirror from copying the promoted topics again, and any new topic once all are promoted. Conflicts that
/// `patterns` has left out keep it open. Returns the status afterwards, which has the copies that were added until then.
pub(super) async fn close(session: &mut Session<'_>, patterns: &[String]) -> Result<MirrorStatus, Error> {
    let status = session.current_status().await?;
    let spec = closed(&status, patterns);
    if spec == status.spec {
        return Ok(status);
    }
    session.try_alter(MirrorAction::Put(spec)).await?;
    session.try_status().await
}

/// Lets a closed mirror add new topics again. Returns false if it was open.
pub(super) async fn reopen(session: &mut Session<'_>, status: &MirrorStatus) -> Result<bool, Error> {
    let mut spec = status.spec.clone();
    spec.excluded_topics.retain(|excluded| excluded != ALL);
    if spec == status.spec {
        return Ok(false);
    }
    exclude_promoted(&mut spec, status);
    session.try_alter(MirrorAction::Put(spec)).await.map(|()| true)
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
    spec.exposed_topics.retain(|exposed| has_rest && !selection::matches(patterns, exposed));
    if !has_rest && !is_closed(&spec) {
        spec.excluded_topics.push(ALL.to_owned());
    }
    exclude_promoted(&mut spec, status);
    spec
}

/// Without `quorate.mirror.version`, a promoted topic that is deleted here would be copied again. One that is a copy again is included.
fn exclude_promoted(spec: &mut MirrorSpec, status: &MirrorStatus) {
    spec.excluded_topics.retain(|name| !status.topic(name).is_some_and(|topic| topic.state.is_copy()));
    let promoted = status
        .topics
        .iter()
        .filter(|topic| !topic.state.is_copy() && !topic.has_own_options && spec.selects_topic(&topic.name));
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
    fn the_options_of_a_command_apply_to_the_new_copies_that_it_selects() {
        let first = Changes {
            from_ms: Some(7),
            groups: Some(vec!["g".into()]),
            excluded_topics: Some(vec!["a3".into()]),
            ..adding("a*")
        };
        let mut status = mirror(vec![topic("a", Mirroring)]);
        status.spec = first.apply("source", None).unwrap();
        assert_eq!(adding("a*").apply("source", Some(&status)).as_ref(), Ok(&status.spec));
        let second = Changes {
            groups: Some(vec!["h".into()]),
            excluded_topics: Some(vec!["b2".into()]),
            ..adding("b*")
        };
        for (changes, expected) in [
            (second, ["7 g", "-", "0 h"]),
            (adding("a3"), ["7 g", "0 *", "0 h"]),
            (
                Changes { topics: vec!["a*".into(), "b*".into(), "c".into()], ..Changes::default() },
                ["7 g", "0 *", "0 h"],
            ),
            (Changes { from_ms: Some(9), ..Changes::default() }, ["9 g", "9 *", "9 h"]),
            (adding("*"), ["0 *", "0 *", "0 *"]),
        ] {
            status.spec = changes.apply("source", Some(&status)).unwrap();
            let options = ["a2", "a3", "b"].map(|name| {
                match (status.spec.selects_topic(name), status.spec.options(name)) {
                    (true, options) => format!("{} {}", options.from_ms, options.groups.concat()),
                    (false, _) => "-".to_owned(),
                }
            });
            assert_eq!(options, expected);
        }
        assert_eq!(status.spec.waves, []);
    }

    #[test]
    fn accepted_access_covers_the_patterns_of_its_command_until_their_promotion() {
        let (mut status, wave) = (mirror(vec![topic("b", Mirroring)]), ["a*".to_owned()]);
        set_exposed(&mut status.spec, &wave, true);
        set_exposed(&mut status.spec, &[], false);
        assert_eq!(closed(&status, &["c".to_owned()]).exposed_topics, wave);
        assert!(closed(&status, &wave).exposed_topics.is_empty());
        set_exposed(&mut status.spec, &["ab*".to_owned()], false);
        assert!(status.spec.exposed_topics.is_empty());
    }

    #[test]
    fn a_promoted_topic_is_never_selected_again_and_the_last_one_closes_the_mirror() {
        let mut status = mirror(vec![topic("a", Promoted), topic("b", Mirroring)]);
        status.topics.iter_mut().for_each(|topic| topic.has_own_options = false);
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
