//! Lists of replicas, for the tables of partitions and of reassignments.

use maud::{Markup, html};

use crate::ui;

pub(super) fn broker_ids(brokers: &[i32]) -> Markup {
    match brokers {
        [] => ui::absent(),
        [first, others @ ..] => html! { (first) @for broker in others { ", " (broker) } },
    }
}

/// Sorts the smallest ISR first.
pub(super) fn isr_key(isr: &[i32]) -> (usize, &[i32]) {
    (isr.len(), isr)
}
