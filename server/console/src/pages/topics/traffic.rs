//! The charts of a topic's rates in the last minutes.

use maud::{Markup, html};
use quorate_client::status::{self, Activity};

use super::usage::Rates;
use crate::{
    context::Context,
    pages::recent::Recent,
    ui::{self, Unit},
};

/// Adds the `rates` since the previous run of the view. The first run has none, and loads the history instead.
pub(super) async fn charts(context: &mut Context, topic: &str, rates: Option<Rates>) -> Markup {
    let (now_ms, wait) = (context.clock.wall_ms(), context.broker_wait());
    let recent = context.memory.get::<Recent<Option<Rates>>>();
    if recent.is_loaded() {
        recent.push(now_ms, rates);
    } else {
        let history =
            status::traffic_history(&mut context.cluster, Some(topic), wait).await.unwrap_or_default();
        recent.load(now_ms, history.iter().map(|(age, activity)| (*age, activity.as_ref().map(rates_of))));
    }
    let series = |name, value: fn(Rates) -> f64| recent.series(name, |rates| rates.map(value));
    let bytes =
        [series("Produced", |rates| rates.produced_bytes), series("Consumed", |rates| rates.fetched_bytes)];
    ui::columns(html! {
        (ui::chart("Throughput", Unit::ByteRate, &bytes))
        (ui::chart("Records", Unit::Rate, &[series("Produced", |rates| rates.produced_records)]))
    })
}

fn rates_of(&Activity { produced_records, produced_bytes, fetched_bytes, .. }: &Activity) -> Rates {
    Rates { produced_records, produced_bytes, fetched_bytes }
}
