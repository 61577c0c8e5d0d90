//! Repeats a request of a live page less often if Kafka's API has no paging, and the response is large.

use std::{collections::BTreeSet, rc::Rc};

use maud::{Markup, Render, html};
use quorate_client::{AttemptError, ClusterClient};

use super::access::permitted;
use crate::{context::Context, error::Error, ui};

/// The partitions, groups or other entries that a page requests per tick, on average.
const ENTRIES_PER_TICK: usize = 2000;

/// The result of this tick or of an earlier one. A page keeps one of each type, so it should have only the rows that
/// are shown.
pub(super) struct Paced<T> {
    pub(super) value: T,
    pub(super) entries: usize,
    received_ms: i64,
    /// The brokers whose data the value may lack.
    unresponsive: BTreeSet<i32>,
}

impl<T: 'static> Paced<T> {
    /// Retries `attempt`, or returns its last result: a value, and the entries that were read for it. `None` if it is denied.
    pub(super) async fn request(
        context: &mut Context,
        mut attempt: impl AsyncFnMut(&mut ClusterClient) -> Result<(T, usize), AttemptError>,
    ) -> Result<Option<Rc<Self>>, Error> {
        let repeats = context.memory.get::<Vec<Rc<Self>>>();
        if repeats.is_empty()
            && let Some((value, entries)) =
                context.cluster.with_retries(async |cluster| permitted(attempt(cluster).await)).await?
        {
            let (received_ms, unresponsive) =
                (context.clock.wall_ms(), context.cluster.unresponsive_brokers());
            *repeats = Self { value, entries, received_ms, unresponsive }.for_ticks();
        }
        context.missing_brokers.extend(repeats.last().into_iter().flat_map(|paced| &paced.unresponsive));
        Ok(repeats.pop())
    }

    pub(super) fn notice(&self) -> Markup {
        html! {
            @if self.entries >= ENTRIES_PER_TICK {
                p.hint { "As of " (ui::time(self.received_ms)) ": a long list is updated less often." }
            }
        }
    }

    /// One reference for each tick that shows the value.
    fn for_ticks(self) -> Vec<Rc<Self>> {
        let ticks = 1 + self.entries / ENTRIES_PER_TICK;
        let paced = Rc::new(self);
        vec![paced; ticks]
    }
}

impl Render for Paced<Markup> {
    fn render(&self) -> Markup {
        html! { (self.notice()) (self.value) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_repeated_in_proportion_to_its_entries() {
        for (entries, ticks) in [(0, 1), (1999, 1), (2000, 2), (100_000, 51)] {
            let repeats =
                Paced { value: (), entries, received_ms: 0, unresponsive: BTreeSet::new() }.for_ticks();
            assert_eq!(repeats.len(), ticks);
            assert_eq!(repeats[0].notice().0.contains("As of"), ticks > 1);
        }
    }
}
