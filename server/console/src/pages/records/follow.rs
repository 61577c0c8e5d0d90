//! The stream of a live tail: a sample of the newest records, once a second or less often.
//!
//! The live tails of a node share one rate of work, so their cost does not grow with the traffic. Each
//! event has the URL that continues after its records.

use std::{mem, rc::Rc, time::Duration};

use maud::{Markup, html};
use quorate_client::offsets::{EARLIEST, LATEST};
use serde_json::json;

use super::{
    query::{Query, url},
    row::{self, Problems},
    scan::{Direction, Scan},
    search::Search,
    selector::Selector,
    source::Source,
};
use crate::{
    context::Context,
    error::Error,
    events::Events,
    ui::{self, Tone},
};

/// The work of all live tails in a second, in bytes read. Other work counts as the bytes that take as long.
const WORK_PER_SECOND: usize = 10 << 20;
const WORK_PER_FETCH: usize = 128 << 10;
const WORK_PER_ROW: usize = 64 << 10;
const WORK_PER_PARTITION: usize = 8 << 10;
/// A step takes about a microsecond.
const WORK_PER_STEP: usize = 512;

const PAUSE_MIN: Duration = Duration::from_secs(1);
/// A sample has at least one batch, however large it is.
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// A sample may use the work of several seconds, so that a burst is not skipped.
const BURST_SECONDS: usize = 2;
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);
/// A fatal record ends two decoders: that of its group, and its own.
const LOST_TIME_MAX: Duration = Duration::from_secs(20);

thread_local! {
    /// Each live tail holds a reference.
    static TAILS: Rc<()> = Rc::new(());
}

struct Sample {
    rows: Markup,
    /// The new offsets that were not read.
    skipped: i64,
    problems: Problems,
    work: usize,
    selector: Selector,
}

pub(super) async fn stream(context: &mut Context, events: &Events) -> Result<(), Error> {
    let tails = TAILS.with(Rc::clone);
    let share = || WORK_PER_SECOND / (Rc::strong_count(&tails) - 1);
    let mut query = Query::parse(&context.params, context.clock.wall_ms())?;
    let (mut selector, mut problems) = (query.selector(&context.schemas).await?, Problems::default());
    let mut skipped: i64 = context.params.number("skipped")?.unwrap_or(0);
    for round in 0.. {
        let mut source = Source::open(context, &mut query).await?;
        let sample =
            sample(context, &mut query, (&mut source, selector), round, share() * BURST_SECONDS).await?;
        skipped = skipped.saturating_add(sample.skipped);
        selector = sample.selector.restarted();
        problems.add(sample.problems);
        let notices = problems.notices(&query.topic, &query.formats, context.schemas.has_registry());
        let (cursor, total) = (query.cursor.to_string(), skipped.to_string());
        let update = json!({
            "rows": sample.rows.0,
            "status": status(skipped).0,
            "notices": html! { (source.outages()) (notices) }.0,
            "resume": url("/records/follow", &context.params, &[("cursor", &cursor), ("skipped", &total)]),
        });
        events.send_json("sample", &update).await;
        let pause = Duration::from_secs_f64(sample.work as f64 / share() as f64);
        context.clock.sleep(pause.clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
    Ok(())
}

/// Searches backward from the ends of the logs to the cursor, and moves the cursor to those ends.
async fn sample(
    context: &mut Context,
    query: &mut Query,
    (source, selector): (&mut Source, Selector),
    round: usize,
    budget: usize,
) -> Result<Sample, Error> {
    let is_first = query.cursor.offsets.is_empty();
    if is_first {
        query.cursor.offsets = source.offsets(context, EARLIEST).await?;
    }
    let mut scans = Vec::new();
    for (partition, end) in source.offsets(context, LATEST).await? {
        // A deposed leader may report an earlier end, after which records would appear twice.
        let start = query.cursor.offsets.get(&partition).copied().unwrap_or(0);
        query.cursor.offsets.insert(partition, start.max(end));
        scans.extend((start < end).then(|| Scan::new(partition, start..end, Direction::Backward)));
    }
    // The budget may end after the first partition, so each sample begins with another.
    let first = round.checked_rem(scans.len()).unwrap_or(0);
    scans.rotate_left(first);
    let mut search = Search::new(scans, selector, budget);
    search.decoding_max = Duration::from_micros((budget / WORK_PER_STEP) as u64);
    let (mut fetches, mut work, mut deadline) = (0, 0, context.clock.now().plus(SAMPLE_TIMEOUT));
    let mut has_awaited = false;
    while let Some(index) = search.next_scan().filter(|_| work < budget && context.clock.now() < deadline) {
        let lost = search.selector.fields.lost;
        source.advance(context, &mut search, index, deadline).await?;
        // Neither a registry that hangs nor the death of a decoder must empty the sample.
        if (search.await_schemas().await && !mem::replace(&mut has_awaited, true))
            || (lost < search.selector.fields.lost && lost < LOST_TIME_MAX)
        {
            deadline = context.clock.now().plus(SAMPLE_TIMEOUT);
        }
        fetches += 1;
        let steps = search.selector.batches.steps + search.selector.fields.busy.as_micros() as usize;
        work = search.read_bytes() + fetches * WORK_PER_FETCH + steps * WORK_PER_STEP;
    }
    work += search.rows().len() * WORK_PER_ROW + source.reader.topic.partitions.len() * WORK_PER_PARTITION;
    work += search.selector.fields.lost.as_micros() as usize * WORK_PER_STEP;
    let skipped = if is_first { 0 } else { search.unread_offsets() };
    let rows = html! {
        @for row in search.rows() { (row.render(&query.topic, &query.formats)) }
        // Gaps alone would displace the rare matches of a filter.
        @if skipped > 0 && search.rows().len() > 0 { p.gap { (row::count(skipped)) " skipped" } }
    };
    Ok(Sample { rows, skipped, problems: search.problems(), work, selector: search.selector })
}

fn status(skipped: i64) -> Markup {
    html! {
        span { strong { "Live" } ", newest first" }
        @if skipped > 0 {
            (ui::badge(Tone::Warning, &format!("{} skipped", row::count(skipped))))
            (ui::muted("A busy topic is sampled. A search reads every record."))
        }
    }
}
