//! The state, the figures and the problems of a mirror.

use std::{cell::RefCell, collections::BTreeSet, time::Duration};

use maud::{Markup, html};
use quorate_client::mirror::{
    status::{MirrorStatus, TopicStatus},
    wording::{counted, extent, remedy, skipped, some_of},
};
use quorate_metadata::mirror::{MirrorState, NoticeKind};

use crate::{
    command::Command,
    ui::{self, Tone},
};

/// One cause often concerns every topic, and `quorate mirror status` lists all.
const PROBLEMS_MAX: usize = 5;

pub(super) fn url(mirror: &str) -> String {
    ui::url("/mirror", &[("name", mirror)])
}

/// A command of `quorate mirror`. `base` has the cluster.
pub(super) fn command(base: &Command, verb: &str, mirror: &str) -> Command {
    base.clone().words("mirror").words(verb).operand(mirror)
}

pub(super) fn partition_count(mirror: &MirrorStatus) -> usize {
    mirror.topics.iter().map(|topic| topic.partitions.len()).sum()
}

pub(super) fn state(topic: &TopicStatus) -> (&'static str, Tone) {
    match topic.state {
        _ if topic.halts().next().is_some() => ("halted", Tone::Danger),
        MirrorState::Mirroring => (topic.state.name(), Tone::Info),
        MirrorState::Promoted => (topic.state.name(), Tone::Good),
        _ => (topic.state.name(), Tone::Warning),
    }
}

/// The number of topics in each state.
pub(super) fn badges(mirror: &MirrorStatus) -> Markup {
    let mut states = Vec::from_iter(mirror.topics.iter().map(state));
    states.sort_by_key(|(name, _)| *name);
    html! {
        @for same in states.chunk_by(|one, next| one.0 == next.0) {
            @if let Some((name, tone)) = same.first() { (ui::badge(*tone, &format!("{} {name}", ui::number(same.len())))) " " }
        }
    }
}

/// A lower bound unless every leader has reached the source.
pub(super) fn lag(lag: i64, is_known: bool) -> String {
    if is_known { ui::number(lag) } else { format!("≥ {}", ui::number(lag)) }
}

pub(super) fn tiles(mirror: &MirrorStatus) -> Markup {
    if mirror.copies().next().is_none() {
        return html! { p { (extent(&mirror.topics)) ". Nothing is being copied from the source." } };
    }
    // Without a fetch, the last known lag says nothing about the source's end.
    let is_current =
        mirror.errors.is_empty() && mirror.topics.iter().all(|topic| topic.halts().next().is_none());
    let (remaining, hint) = match mirror.time_remaining().filter(|_| is_current) {
        Some(Duration::ZERO) => ("caught up".to_owned(), ""),
        Some(remaining) => (ui::duration(remaining), "at the present rate"),
        None if is_current && mirror.is_lag_known() => ("unknown".to_owned(), "the lag is not decreasing"),
        None => ("unknown".to_owned(), "some partitions are not being copied"),
    };
    let throttle = match mirror.spec.throttle {
        0 => "not throttled".to_owned(),
        bytes => format!("at most {} on each broker", ui::byte_rate(bytes as f64)),
    };
    let imported = match mirror.groups.age_ms {
        Some(age_ms) => format!("offsets imported {} ago", ui::duration(Duration::from_millis(age_ms))),
        None => "no complete import yet".to_owned(),
    };
    let tone = |is_good| if is_good { Tone::Neutral } else { Tone::Warning };
    ui::stats(&[
        ui::stat(
            "Lag",
            lag(mirror.lag(), is_current && mirror.is_lag_known()),
            format!("offsets in {}", extent(&mirror.topics)),
            tone(is_current),
        ),
        ui::tile("Rate", ui::byte_rate(mirror.byte_rate as f64), throttle),
        ui::tile("Time remaining", remaining, hint),
        ui::stat("Groups", ui::number(mirror.groups.count), imported, tone(mirror.groups.error.is_none())),
    ])
}

pub(super) fn problems(mirror: &MirrorStatus, base: &Command) -> Markup {
    let notice = |tone, subject: &str, text: &str| {
        ui::notice(tone, html! { strong { (ui::text(subject)) ": " } (ui::message(text)) })
    };
    let halted = mirror.topics.iter().filter(|topic| topic.halts().next().is_some());
    let errors = mirror.errors.iter().map(|(node, error)| (format!("Broker {node} cannot fetch"), error));
    let absent =
        mirror.absent_brokers.iter().map(|(node, error)| (format!("No report of broker {node}"), error));
    let mut notices = Vec::from_iter(&mirror.notices);
    notices.sort_by_key(|found| !is_urgent(found.kind()));
    let limited = |count: usize, noun: &str| {
        html! {
            @if count > PROBLEMS_MAX {
                p.hint { "And " (counted(count - PROBLEMS_MAX, noun)) ", see " code { (command(base, "status", &mirror.spec.name).to_string()) } }
            }
        }
    };
    html! {
        @for topic in halted.clone().take(PROBLEMS_MAX) { (halt(topic, &mirror.spec.name, base)) }
        (limited(halted.count(), "other halted topic"))
        @for (subject, error) in errors.take(PROBLEMS_MAX) { (notice(Tone::Danger, &subject, error)) }
        @for (subject, error) in absent.take(PROBLEMS_MAX) { (notice(Tone::Warning, &subject, error)) }
        @for found in notices.iter().take(PROBLEMS_MAX) {
            @let subject = if found.topic.is_empty() { "Source" } else { &found.topic };
            (notice(if is_urgent(found.kind()) { Tone::Danger } else { Tone::Warning }, subject, &found.text))
        }
        (limited(notices.len(), "other notice"))
        @if let Some(text) = skipped(&mirror.topics) { (notice(Tone::Warning, "Skipped", &text)) }
        @if let Some(error) = &mirror.groups.error { (notice(Tone::Warning, "Groups", error)) }
        @if !mirror.groups.moved.is_empty() {
            (notice(Tone::Info, "Groups that have moved here, and get no more offsets", &some_of(&mirror.groups.moved)))
        }
    }
}

/// The first halted partition of a topic, with the remedy and its commands.
pub(super) fn halt(topic: &TopicStatus, mirror: &str, base: &Command) -> Markup {
    let Some((index, halt)) = topic.halts().next() else { return Markup::default() };
    let lines = RefCell::new(Vec::new());
    let remedy = remedy(&topic.name, halt, &|verb, arguments| {
        // The arguments are options, and a topic name, which needs no quotes.
        let line = format!("{} {arguments}", command(base, verb, mirror));
        lines.borrow_mut().push((format!("mirror {verb}"), line));
        format!("'quorate mirror {verb}'")
    });
    let lines = lines.into_inner().into_iter().filter_map(|(words, line)| Some((remedy.find(&words)?, line)));
    let lines = BTreeSet::from_iter(lines);
    let others = topic.halts().count() - 1;
    let body = html! {
        div.stack {
            div {
                strong {
                    (ui::text(&format!("{}-{index}", topic.name)))
                    @if others > 0 { " (and " (counted(others, "other partition")) ")" } " is halted: "
                }
                (ui::message(&format!("{}; {remedy}", halt.text)))
            }
            @for (_, line) in &lines { (ui::command(line)) }
        }
    };
    ui::notice(Tone::Danger, body)
}

fn is_urgent(kind: NoticeKind) -> bool {
    matches!(kind, NoticeKind::SourceError | NoticeKind::SourceWritten)
}
