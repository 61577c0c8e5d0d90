//! The stream of a search. Each event replaces the list, so a stream that starts again duplicates nothing.

use std::{ops::Range, time::Duration};

use maud::{Markup, html};
use serde_json::json;

use super::{
    query::{Query, Start, url},
    row,
    scan::{Direction, Scan},
    search::Search,
    source::Source,
};
use crate::{
    context::Context,
    error::Error,
    events::Events,
    ui::{self, Tone},
};

const TIME_BUDGET: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

enum State {
    Running,
    /// The page is full, or all records are read.
    Complete,
    OutOfBudget,
    /// With the notice.
    Failed(Markup),
}

pub(super) async fn stream(context: &mut Context, events: &Events) -> Result<(), Error> {
    let mut query = Query::parse(&context.params, context.clock.wall_ms())?;
    let selector = query.selector(&context.schemas).await?;
    let mut source = Source::open(context, &mut query).await?;
    let scans = scans(context, &query, &mut source).await?;
    let mut search = Search::new(scans, selector, query.budget_bytes);
    let (total, deadline) = (search.unread_offsets(), context.clock.now().plus(TIME_BUDGET));
    loop {
        let next_report = context.clock.now().plus(PROGRESS_INTERVAL);
        let state = loop {
            let Some(index) = search.next_scan() else { break State::Complete };
            if !search.has_budget() || context.clock.now() >= deadline {
                break State::OutOfBudget;
            } else if context.clock.now() >= next_report {
                break State::Running;
            } else if let Err(error) = source.advance(context, &mut search, index, deadline).await {
                break State::Failed(error.notice());
            }
            search.await_schemas().await;
        };
        let is_last = !matches!(state, State::Running);
        let problems =
            search.problems().notices(&query.topic, &query.formats, context.schemas.has_registry());
        let update = json!({
            "rows": html! { @for row in search.rows() { (row.render(&query.topic, &query.formats)) } }.0,
            "status": status(&query, &search, total, &state).0,
            "notices": html! { (source.outages()) (problems) (ending(&query, &state)) }.0,
            "footer": footer(context, &query, &search, &source, &state).0,
        });
        events.send_json(if is_last { "end" } else { "progress" }, &update).await;
        if is_last {
            return Ok(());
        }
    }
}

async fn scans(context: &mut Context, query: &Query, source: &mut Source) -> Result<Vec<Scan>, Error> {
    let ranges = source.ranges(context, query.start).await?;
    let scans = ranges.into_iter().map(|(partition, Range { start, end })| {
        let position =
            |default| query.cursor.offsets.get(&partition).copied().unwrap_or(default).clamp(start, end);
        match query.start {
            Start::Newest | Start::Live => Scan::new(partition, start..position(end), Direction::Backward),
            Start::Offset(offset) => Scan::new(partition, position(offset)..end, Direction::Forward),
            Start::Time(_) => Scan::new(partition, position(start)..end, Direction::Forward),
        }
    });
    Ok(scans.collect())
}

fn status(query: &Query, search: &Search, total: i64, state: &State) -> Markup {
    let read = total - search.unread_offsets();
    html! {
        span {
            strong { (row::count(search.rows().len() as i64)) }
            @if query.start == Start::Newest { ", newest first" } @else { ", oldest first" }
        }
        (ui::muted(format!("{} of {} offsets, {} read", ui::number(read), ui::number(total), ui::size(search.read_bytes()))))
        @if !matches!(state, State::Complete) { (ui::progress("Searched", read as f64 / total as f64, Tone::Info)) }
    }
}

fn ending(query: &Query, state: &State) -> Markup {
    match state {
        State::Running | State::Complete => html! {},
        State::OutOfBudget => {
            let (bytes, time) = (ui::size(query.budget_bytes), ui::duration(TIME_BUDGET));
            let used = format!("The search has used its budget of {bytes} or {time}.");
            ui::notice(Tone::Info, used + " It can continue where it stopped.")
        }
        State::Failed(notice) => notice.clone(),
    }
}

fn footer(context: &Context, query: &Query, search: &Search, source: &Source, state: &State) -> Markup {
    if search.unread_offsets() > 0 {
        let mut cursor = query.cursor.clone();
        cursor.offsets.extend(search.scans.iter().map(|scan| (scan.partition, scan.position())));
        let next = url("/records", &context.params, &[("cursor", &cursor.to_string())]);
        let (label, tone) = match (state, query.start) {
            (State::Complete, Start::Newest) => ("Older records", Tone::Neutral),
            (State::Complete, _) => ("Newer records", Tone::Neutral),
            _ => ("Continue the search", Tone::Info),
        };
        html! { div.toolbar { (ui::button(&next, label, tone)) (export_button(context, query, search)) } }
    } else if search.rows().len() > 0 || !source.offline.is_empty() {
        html! { div.toolbar { (export_button(context, query, search)) } }
    } else if query.filter.is_set() {
        ui::empty("No matching records", "Keys and headers must match whole, and in their case.")
    } else if matches!(query.start, Start::Newest | Start::Offset(0)) && query.cursor.offsets.is_empty() {
        let command = context.command().words("produce").operand(&query.topic).value("--value", "hello");
        let button = if context.is_read_only { "" } else { "with the button Produce, or " };
        let body = html! { "Write one " (button) "from a terminal:" (ui::command(&command.to_string())) };
        ui::empty("No records", body)
    } else {
        ui::empty("No further records", "The log has no record from this position on.")
    }
}

/// The link has the range of the listed offsets in each partition.
fn export_button(context: &Context, query: &Query, search: &Search) -> Markup {
    let (mut starts, mut ends) = (query.cursor.clone(), query.cursor.clone());
    starts.offsets.clear();
    ends.offsets.clear();
    for row in search.rows() {
        let start = starts.offsets.entry(row.partition).or_insert(i64::MAX);
        *start = row.offset.min(*start);
        let end = ends.offsets.entry(row.partition).or_insert(i64::MIN);
        *end = (row.offset + 1).max(*end);
    }
    let (count, starts, ends) = (search.rows().len().to_string(), starts.to_string(), ends.to_string());
    // The list has a notice about these records.
    let skip = if search.problems().unchecked > 0 { "on" } else { "" };
    let fields = [("listed", count.as_str()), ("starts", &starts), ("ends", &ends), ("skip", skip)];
    html! {
        @if search.rows().len() > 0 {
            (ui::button(&url("/records/export", &context.params, &fields), "Export", Tone::Neutral))
        }
    }
}
