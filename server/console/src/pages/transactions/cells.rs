//! The values that several pages of transactions show.

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::transactions::OPEN_STATES;
use quorate_protocol::bodies::describe_transactions_response::TransactionState;

use crate::ui::{self, Tone};

pub(super) fn detail_url(id: &str) -> String {
    ui::url("/transaction", &[("id", id)])
}

/// Leads to the open transactions of the partition.
pub(super) fn partition_link((topic, partition): (&str, i32)) -> Markup {
    let href = ui::url("/topic/transactions", &[("name", topic), ("partition", &partition.to_string())]);
    ui::link(&href, &format!("{topic}-{partition}"))
}

pub(super) fn state_badge(state: &str) -> Markup {
    let tone = match state {
        _ if OPEN_STATES.contains(&state) => Tone::Info,
        "CompleteCommit" => Tone::Good,
        _ => Tone::Neutral,
    };
    ui::badge(tone, state)
}

pub(super) fn open_ms(transaction: &TransactionState, now_ms: i64) -> Option<i64> {
    let is_open = OPEN_STATES.contains(&transaction.transaction_state.as_str());
    is_open.then(|| now_ms.saturating_sub(transaction.transaction_start_time_ms))
}

/// A negative value, which the clocks of two nodes can cause, counts as zero.
pub(super) fn duration(millis: impl TryInto<u64>) -> Markup {
    html! { (ui::duration(Duration::from_millis(millis.try_into().unwrap_or(0)))) }
}

/// Only an ongoing transaction has one: the result of any other is decided.
pub(super) fn abort_button(id: &str, state: &str) -> Markup {
    let href = ui::url("/transaction/abort", &[("id", id)]);
    html! { @if state == "Ongoing" { (ui::button(&href, "Abort", Tone::Danger)) } }
}
