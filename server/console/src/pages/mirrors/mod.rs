//! The mirrors of the cluster. The pages only show: a change needs the operator's login in the source.

mod summary;
mod topic_note;

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    mirror::{
        status::{self, MirrorStatus, TopicStatus},
        wording::some_of,
    },
};
use quorate_metadata::{
    configs::keys,
    mirror::{MirrorState, check_name},
};

pub(super) use self::topic_note::topic_note;
use super::{
    access::denied,
    list::{List, Search, float_key},
    paced::Paced,
    topic_heading,
};
use crate::{
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    route::{Handler, Route},
    ui::{self, Page, Section, Tone},
};

pub(super) const ROUTES: &[Route] = &[
    ("/mirrors", Handler::View(|context| Box::pin(list(context)))),
    ("/mirror", Handler::View(|context| Box::pin(mirror(context)))),
];

/// `/mirrors`: the figures and the problems of every mirror.
async fn list(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Mirrors, "Mirrors")
        .lead("Copies of another cluster's topics, with the same offsets.");
    let base = context.command();
    Ok(match Paced::request(context, async |cluster| read(cluster, &base).await).await? {
        Some(list) => page.live("mirrors", &*list),
        None => page.denial(denied(context, "describe mirrors", "Describe")),
    })
}

/// Returns the cards, and the number of partitions that were read for them.
async fn read(cluster: &mut ClusterClient, base: &Command) -> Result<(Markup, usize), AttemptError> {
    let overview = match status::overview(cluster, None).await {
        // For example during an upgrade, after which the page continues.
        Err(AttemptError::Fatal(problem)) => return Ok((ui::unavailable(&problem), 0)),
        other => other?,
    };
    let cards = html! {
        @for mirror in &overview.mirrors {
            @let name = &mirror.spec.name;
            @let actions = html! { (summary::badges(mirror)) (ui::button(&summary::url(name), "Topics", Tone::Neutral)) };
            (ui::card_with(name, actions, html! { (summary::tiles(mirror)) (summary::problems(mirror, base)) }))
        }
        @if overview.mirrors.is_empty() { (empty(overview.unused_sources.first(), base)) }
    };
    Ok((cards, overview.mirrors.iter().map(summary::partition_count).sum()))
}

fn empty(source: Option<&String>, base: &Command) -> Markup {
    let name = source.map_or("SOURCE", String::as_str);
    let body = html! {
        @if source.is_none() {
            p {
                "First define a source: put the file " code { "SOURCE.properties" } " with its " code { "bootstrap.servers" }
                " into " code { (keys::QUORATE_MIRROR_SOURCES_DIR.key.name) } " on each node, or start "
                code { "quorate dev --mirror HOST:PORT" } "."
            }
        }
        p { "This lists what will not work, and changes nothing:" }
        (ui::command(&summary::command(base, "check", name).to_string()))
        p { "This copies the topics and offsets, and asks before it cuts over:" }
        (ui::command(&base.clone().words("migrate").operand(name).to_string()))
    };
    ui::empty("No mirror exists", body)
}

/// The regions above and below the search.
struct Parts {
    summary: Markup,
    topics: Markup,
}

/// `/mirror`: the topics of one mirror, and the commands that continue from their states.
async fn mirror(context: &mut Context) -> Result<Page, Error> {
    let (params, base) = (context.params.clone(), context.command());
    let name = params.required("name")?;
    check_name(name).map_err(Error::invalid)?;
    let page = Page::new(Section::Mirrors, name);
    let Some(parts) =
        Paced::request(context, async |cluster| read_mirror(cluster, &params, &base).await).await?
    else {
        return Ok(page.denial(denied(context, "describe mirrors", "Describe")));
    };
    let Some(Parts { summary, topics }) = &parts.value else {
        return Ok(page
            .live("summary", ui::empty("This mirror does not exist", ui::link("/mirrors", "All mirrors"))));
    };
    Ok(page
        .live("summary", html! { (parts.notice()) (summary) })
        .fixed(Search::field(&params, "/mirror", "Search by topic", &["name"]))
        .live("topics", topics))
}

/// Also returns the number of partitions that were read.
async fn read_mirror(
    cluster: &mut ClusterClient,
    params: &Params,
    base: &Command,
) -> Result<(Option<Parts>, usize), AttemptError> {
    let Some(mirror) = status::describe(cluster, Some(params.text("name"))).await?.pop() else {
        return Ok((None, 0));
    };
    let summary = html! { (summary::tiles(&mirror)) (summary::problems(&mirror, base)) };
    let details = ui::columns(html! { (source(&mirror)) (next_steps(&mirror, base)) });
    let topics = html! { (topics(&mirror, params)) (details) };
    Ok((Some(Parts { summary, topics }), summary::partition_count(&mirror)))
}

fn topics(mirror: &MirrorStatus, params: &Params) -> Markup {
    let search = Search::new(params);
    let mut topics = Vec::from_iter(mirror.topics.iter().filter(|topic| search.matches(&topic.name)));
    topics.sort_by_key(|topic| topic.halts().next().is_none());
    let state = |(name, tone)| ui::badge(tone, name);
    let progress = |topic: &TopicStatus| Some(ui::progress(&topic.name, copied(topic)?, Tone::Info));
    let lag = |topic: &TopicStatus| {
        summary::lag(topic.lag(), topic.is_lag_known() && topic.halts().next().is_none())
    };
    let body = List::new(params, &["name", "q"], topics)
        .column("Topic", |topic| topic.name.as_str(), topic_heading::link)
        .cell("State", |topic| state(summary::state(topic)))
        .sorted_by(|topic| Some(summary::state(topic).0))
        .column("#Partitions", |topic| topic.partitions.len(), ui::number)
        .cell("Copied", |topic| ui::or_absent(progress(topic)))
        .sorted_by(|topic| copied(topic).map(float_key))
        .cell("#Lag", |topic| ui::or_absent(topic.state.is_copy().then(|| lag(topic))))
        .sorted_by(|topic| topic.state.is_copy().then(|| topic.lag()))
        .paged("Topics", search.empty("No topics", "The source has none that match the patterns."));
    ui::card_with("Topics", summary::badges(mirror), body)
}

/// The part of the source's offsets that a topic has, while all its partitions are being copied.
fn copied(topic: &TopicStatus) -> Option<f64> {
    let progress = topic.partitions.iter().filter_map(|partition| partition.progress.as_ref());
    let here: f64 = progress
        .map(|progress| progress.high_watermark.saturating_sub(progress.log_start).max(0) as f64)
        .sum();
    let fraction = if topic.lag() == 0 { 1.0 } else { here / (here + topic.lag() as f64) };
    (topic.state.is_copy() && topic.is_lag_known() && topic.halts().next().is_none()).then_some(fraction)
}

fn source(mirror: &MirrorStatus) -> Markup {
    let list = |items: &[String]| if items.is_empty() { ui::absent() } else { ui::message(&some_of(items)) };
    let facts = ui::facts(&[
        ("Address", list(&mirror.bootstrap_servers)),
        ("Cluster id", ui::text(&mirror.source_cluster)),
        ("Topics", list(&mirror.spec.topics)),
        ("Except", list(&mirror.spec.excluded_topics)),
        ("Groups", list(&mirror.spec.groups)),
        ("ACLs and quotas", html! { @if mirror.spec.copies_access { "copied" } @else { "not copied" } }),
    ]);
    ui::card("Source", facts)
}

fn next_steps(mirror: &MirrorStatus, base: &Command) -> Markup {
    use MirrorState::{FailingOver, Mirroring, Promoted, Returned, Returning, Stopped};
    let steps: [(&[MirrorState], &str, &str); 4] = [
        (
            &[Mirroring, Stopped],
            "promote",
            "Fence the source, prove that nothing is missing, and accept writes here:",
        ),
        (&[Mirroring, FailingOver], "failover", "If the source is lost, accept writes without it:"),
        (&[Promoted, Returning, Returned], "return", "Bring the new records and offsets back to the source:"),
        (&[Promoted, Returned], "delete", "When the way back is no longer needed, remove the mirror:"),
    ];
    let steps =
        steps.iter().filter(|(states, ..)| mirror.topics.iter().any(|topic| states.contains(&topic.state)));
    let body = html! {
        @for (_, verb, purpose) in steps {
            p { (purpose) }
            (ui::command(&summary::command(base, verb, &mirror.spec.name).to_string()))
        }
    };
    html! { @if !mirror.topics.is_empty() { (ui::card("Commands", body)) } }
}
