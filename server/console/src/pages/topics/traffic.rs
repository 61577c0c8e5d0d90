//! The charts of a topic's rates since its page was opened.

use std::collections::VecDeque;

use maud::{Markup, html};

use super::usage::Rates;
use crate::ui::{self, Series, Unit};

/// About two minutes.
const SAMPLES_MAX: usize = 60;

#[derive(Default)]
pub(super) struct Traffic(VecDeque<(i64, Option<Rates>)>);

impl Traffic {
    pub(super) fn push(&mut self, now_ms: i64, rates: Option<Rates>) {
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((now_ms, rates));
    }

    pub(super) fn charts(&self) -> Markup {
        let series = |name, value: fn(Rates) -> f64| Series {
            name,
            points: self.0.iter().map(|&(time, rates)| (time, rates.map(value))).collect(),
        };
        let bytes = [
            series("Produced", |rates| rates.produced_bytes),
            series("Consumed", |rates| rates.fetched_bytes),
        ];
        ui::columns(html! {
            (ui::chart("Throughput", Unit::ByteRate, &bytes))
            (ui::chart("Records", Unit::Rate, &[series("Produced", |rates| rates.produced_records)]))
        })
    }
}
