//! Checks, creates, copies, verifies and promotes, each as far as an earlier run has not.

use quorate_metadata::{
    configs::keys::DEFAULT_REPLICATION_FACTOR,
    mirror::{MirrorSpec, MirrorState, matches_any},
};

use super::{
    catch_up, check,
    comparison::{self, Difference},
    create::{self, Changes},
    difference_kind::DifferenceKind,
    promote::{self, Options},
    resync, selection,
    session::Session,
    source,
    status::{MirrorStatus, TopicStatus},
    verify,
    wording::{counted, named},
};
pub use crate::released::migrate::*;
use crate::{Error, brokers::describe_configs, cluster::AttemptError};

/// Moves the topics of `changes` here. They replace those of `options`.
pub async fn try_run(session: &mut Session<'_>, changes: &Changes, options: &Options) -> Result<(), Error> {
    let options = Options { topics: changes.topics.clone(), ..options.clone() };
    let (patterns, mut changes) = (&options.topics, changes.clone());
    session.allows_everyone = options.allows_everyone.or(session.allows_everyone);
    let mut is_copied = false;
    if let Some(status) = session.try_find().await? {
        check_options(&status, &changes)?;
        let listed = Vec::from_iter(
            source::list_topics(&mut session.try_open_source(&status).await?).await?.into_keys(),
        );
        let unselected = Unselected::new(&status, &changes, &listed);
        comparison::require(session, &unselected.differences)?;
        let leaves_others = patterns.is_empty() && session.accepted.contains(&DifferenceKind::Topics);
        let has_others = !(unselected.added.is_empty() || leaves_others);
        let mut returned = selection::in_states(&status, patterns, |state| !state.is_writable());
        returned.retain(TopicStatus::awaits_resync);
        if patterns.is_empty() && !leaves_others && create::is_closed(&status.spec) {
            changes.topics = vec![create::ALL.to_owned()];
        }
        if !returned.is_empty() {
            Box::pin(follow_returned(session, &returned, &options)).await?;
        }
        is_copied = returned.is_empty() && !has_others && has_only_promotion_left(&status, patterns);
        if is_copied && !status.copies().any(|copy| selection::matches(patterns, &copy.name)) {
            check_promoted(&status, &changes, patterns)?;
            if options.verifies_all {
                Box::pin(verify::records(session, patterns)).await?;
            }
            return Box::pin(promote::try_run(session, &options)).await;
        }
    }
    let begun = session.now();
    if !is_copied {
        Box::pin(await_brokers(session, &changes)).await?;
        Box::pin(check::examine(session, &changes, true)).await?;
    }
    Box::pin(create::put(session, &changes)).await?;
    let status = Box::pin(catch_up::wait_since(session, patterns, None, begun)).await?;
    let copies = selection::in_states(&status, patterns, MirrorState::is_copy);
    if !copies.is_empty() {
        session.operator.show("the copy has caught up");
        match options.verifies_all {
            true => Box::pin(verify::records(session, &selection::names(&copies))).await?,
            false => Box::pin(verify::recent(session, &status, &copies)).await?,
        }
    }
    Box::pin(promote::try_run(session, &options)).await
}

/// An exclusion keeps a topic from being copied, and not from being promoted.
fn check_options(status: &MirrorStatus, changes: &Changes) -> Result<(), Error> {
    let mut moving = selection::in_states(status, &changes.topics, |state| !state.is_writable());
    moving.retain(|topic| {
        changes.excluded_topics.as_ref().is_some_and(|excluded| matches_any(excluded, &topic.name))
    });
    if moving.is_empty() {
        return Ok(());
    }
    let names = named(&moving);
    Err(format!(
        "the mirror has {names} already, which --exclude-topics matches: name the topics to move with --topics"
    ).into())
}

/// Fails if the command requests other records or offsets than a promoted topic has got.
fn check_promoted(status: &MirrorStatus, changes: &Changes, patterns: &[String]) -> Result<(), Error> {
    let mut promoted = selection::in_states(status, patterns, MirrorState::is_writable);
    promoted.retain(|topic| {
        let (own, mut requested) = (&*topic.options, changes.replace(&topic.options));
        // `--from latest` is later each time.
        requested.from_ms = requested.from_ms.min(own.from_ms);
        requested != *own
    });
    if promoted.is_empty() {
        return Ok(());
    }
    let names = named(&promoted);
    Err(format!(
        "the promotion of {names} is complete, so --from, --groups, --replication-factor and --tiered cannot change"
    ).into())
}

/// The topics of the source that a command names, and that the mirror does not select.
#[derive(Default)]
struct Unselected {
    /// Those that the command adds.
    added: Vec<String>,
    /// Those that an earlier command has left out, perhaps on purpose.
    differences: Vec<Difference>,
}

impl Unselected {
    fn new(status: &MirrorStatus, changes: &Changes, listed: &[String]) -> Self {
        let (spec, mut named, mut unselected) = (&status.spec, MirrorSpec::new(""), Self::default());
        named.excluded_topics = changes.excluded_topics.clone().unwrap_or_default();
        let mut excluded = spec.excluded_topics.clone();
        excluded.retain(|pattern| {
            let is_replaced =
                changes.excluded_topics.is_some() && selection::matches(&changes.topics, pattern);
            pattern != create::ALL && !changes.topics.contains(pattern) && !is_replaced
        });
        let is_named =
            |name: &&String| named.selects_topic(name) && selection::matches(&changes.topics, name);
        for name in listed
            .iter()
            .filter(is_named)
            .filter(|name| status.topic(name).is_none() && !spec.selects_topic(name))
            .filter(|name| !spec.departed_topics.contains(name) || changes.topics.contains(name))
        {
            let text = match (matches_any(&excluded, name), create::is_closed(spec)) {
                // The exclusion belongs to the copies that are about to be promoted.
                (true, false) => continue,
                (true, true) => {
                    "excluded by an earlier command: use --topics to move, or --exclude-topics to leave"
                }
                (false, false) if changes.topics.is_empty() => {
                    "not selected by the mirror: add --topics '*' to move all topics, or name those of this wave"
                }
                (false, _) => {
                    unselected.added.push(name.clone());
                    continue;
                }
            };
            unselected.differences.push(Difference::new(DifferenceKind::Topics, name, true, text.to_owned()));
        }
        unselected
    }
}

/// Returns true if the source's producers are fenced already, or if no topic is left to copy.
fn has_only_promotion_left(status: &MirrorStatus, patterns: &[String]) -> bool {
    let copies = selection::in_states(status, patterns, MirrorState::is_copy);
    if !copies.is_empty() {
        return copies.iter().all(TopicStatus::is_being_promoted);
    }
    let is_closed = create::is_closed(&status.spec);
    let is_done = |pattern: &String| {
        status.topic(pattern).is_some() || (is_closed && status.spec.topics.contains(pattern))
    };
    !status.topics.is_empty() && if patterns.is_empty() { is_closed } else { patterns.iter().all(is_done) }
}

async fn follow_returned(
    session: &mut Session<'_>,
    returned: &[TopicStatus],
    options: &Options,
) -> Result<(), Error> {
    let topics = named(returned);
    session
        .operator
        .show(&format!("The applications of {topics} have returned to the source, so a resync comes first."));
    resync::try_run(session, &selection::names(returned), options.wait_timeout).await
}

/// The brokers of a new cluster register one after the other. If too few do, the check reports that.
async fn await_brokers(session: &mut Session<'_>, changes: &Changes) -> Result<(), Error> {
    let wait = session.wait(Some(session.cluster.timeout));
    loop {
        let counted_brokers = session.cluster.with_retries(async |cluster| {
            let brokers = cluster.brokers().await?;
            let node =
                *brokers.first().ok_or_else(|| AttemptError::Retriable("no broker is running".to_owned()))?;
            let client = cluster.broker(node).await?;
            let configs = describe_configs(&client, node, [DEFAULT_REPLICATION_FACTOR.key.name]).await;
            let default =
                cluster.check_result(&client, configs)?.ok().and_then(|mut configs| configs.pop_first());
            Ok((brokers.len(), default.and_then(|(_, value)| value.parse::<usize>().ok())))
        });
        let (running, default) = counted_brokers.await?;
        let chosen = changes.replication_factor.and_then(|factor| usize::try_from(factor).ok());
        let needed = chosen.or(default).unwrap_or(1);
        if running >= needed
            || session
                .try_pause(wait, &format!("{}, of which {running} run", counted(needed, "broker")))
                .await
                .is_err()
        {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_metadata::mirror::MirrorState::{Mirroring, Promoted, Stopped};

    use super::*;
    use crate::mirror::testing::{mirror, topic};

    #[test]
    fn a_migration_moves_the_topics_that_it_names_or_reports_them() {
        let mut status = mirror(vec![topic("pilot", Mirroring)]);
        (status.spec.topics, status.spec.excluded_topics) = (vec!["pilot".into()], vec!["old".into()]);
        let listed = ["__consumer_offsets", "old", "orders", "pilot"].map(str::to_owned);
        let unselected = |status: &MirrorStatus, topics: &[&str]| {
            let changes =
                Changes { topics: topics.iter().map(ToString::to_string).collect(), ..Changes::default() };
            let Unselected { added, differences } = Unselected::new(status, &changes, &listed);
            (added.join(" "), String::from_iter(differences.into_iter().map(|difference| difference.topic)))
        };
        assert_eq!(unselected(&status, &[]), (String::new(), "orders".to_owned()));
        assert_eq!(unselected(&status, &["o*"]), ("orders".to_owned(), String::new()));
        status.spec.excluded_topics.push("*".into());
        assert_eq!(unselected(&status, &[]), ("orders".to_owned(), "old".to_owned()));
        assert_eq!(unselected(&status, &["*", "old"]), ("old orders".to_owned(), String::new()));
    }

    #[test]
    fn a_repeated_migration_skips_the_copy_only_if_it_is_fenced_or_complete() {
        let mut status = mirror(vec![topic("a", Promoted), topic("b", Stopped), topic("c", Mirroring)]);
        let skips =
            |status: &MirrorStatus, pattern: &str| has_only_promotion_left(status, &[pattern.to_owned()]);
        assert_eq!(
            ["a", "b", "c", "d", "*"].map(|pattern| skips(&status, pattern)),
            [true, true, false, false, false]
        );
        status.topics.truncate(1);
        assert!(!has_only_promotion_left(&status, &[]));
        status.spec.excluded_topics.push("*".into());
        assert!(has_only_promotion_left(&status, &[]) && skips(&status, "*") && !skips(&status, "d*"));
    }
}
