//! Values that several pages of groups show.

use maud::{Markup, html};
use quorate_client::groups::{DetailedReport, TotalLag};

use crate::ui::{self, Tone};

/// The parameters of a group's page that the links of its tables keep.
pub(super) const KEPT: [&str; 3] = ["id", "tab", "q"];

pub(super) fn group_url(id: &str) -> String {
    ui::url("/group", &[("id", id)])
}

pub(super) fn state(state: &str) -> Markup {
    let tone = match state {
        "Stable" => Tone::Good,
        "Empty" | "Dead" => Tone::Neutral,
        _ => Tone::Warning,
    };
    ui::badge(tone, state)
}

/// The words for the offsets of a group.
#[derive(Clone, Copy)]
pub(super) struct Terms {
    pub(super) column: &'static str,
    /// For a partition without an offset.
    pub(super) absent: &'static str,
    pub(super) unavailable: &'static str,
}

impl Terms {
    pub(super) fn of(is_share: bool) -> Self {
        if is_share {
            Self { column: "#Start offset", absent: "not started", unavailable: "not available" }
        } else {
            Self { column: "#Committed offset", absent: "never committed", unavailable: "without a leader" }
        }
    }
}

pub(super) fn offset(offset: Option<i64>, absent: &str) -> Markup {
    offset.map_or_else(|| ui::badge(Tone::Warning, absent), |offset| html! { (ui::number(offset)) })
}

/// Returns the lag of a group, and the partitions that it does not include.
pub(super) fn total_lag(detailed: &DetailedReport) -> (String, Option<String>) {
    let TotalLag { known, never_committed, leaderless } = detailed.total_lag();
    let terms = Terms::of(detailed.is_share());
    let is_silent =
        detailed.report.partitions.iter().any(|partition| detailed.is_leader_unresponsive(partition));
    let unavailable = if is_silent { "without a response" } else { terms.unavailable };
    let counted = [(never_committed, terms.absent), (leaderless, unavailable)];
    let counted = counted.into_iter().filter(|(count, _)| *count > 0);
    let missing = counted
        .map(|(count, reason)| format!("{} {reason}", ui::number(count)))
        .chain(detailed.report.has_hidden_topics.then(|| "hidden topics".to_owned()))
        .reduce(|first, next| format!("{first}, {next}"));
    let lag = match known {
        None => "unknown".to_owned(),
        Some(lag) if missing.is_some() => format!("≥ {}", ui::number(lag)),
        Some(lag) => ui::number(lag),
    };
    (lag, missing)
}

#[cfg(test)]
mod tests {
    use quorate_client::groups::{LogEnd, PartitionLag, Report};

    use super::*;

    #[test]
    fn an_incomplete_total_is_a_lower_bound_with_its_reason() {
        for (committed, has_hidden_topics, lag, missing) in [
            ([Some(7), Some(7)], false, "0", None),
            ([Some(4), None], false, "≥ 3", Some("1 never committed")),
            ([None, None], false, "unknown", Some("2 never committed")),
            ([Some(7), Some(7)], true, "≥ 0", Some("hidden topics")),
        ] {
            let partition = |committed| PartitionLag {
                topic: "t".to_owned(),
                index: 0,
                committed,
                log_end: LogEnd::Offset(7),
            };
            let partitions = committed.map(partition).into();
            let report = Report { protocol: "classic", group: None, partitions, has_hidden_topics };
            assert_eq!(total_lag(&report.into()), (lag.to_owned(), missing.map(str::to_owned)));
        }
    }
}
