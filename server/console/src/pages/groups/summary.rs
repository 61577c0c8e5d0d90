//! A group in a row of a list. A report may have every partition of the cluster, so a list keeps only this.

use std::collections::BTreeMap;

use maud::{Markup, html};
use quorate_client::groups::{DetailedReport, Report};
use quorate_protocol::errors::ErrorCode;

use super::cells;
use crate::{
    pages::topic_heading,
    ui::{self, Tone},
};

/// More topics would make a row several lines high.
const TOPICS_MAX: usize = 2;

/// By the ids of the groups.
pub(super) type Summaries = BTreeMap<String, Summary>;

#[derive(Default)]
pub(super) struct Summary {
    /// The first of the topics.
    pub(super) topics: Vec<String>,
    topic_count: usize,
    pub(super) members: Option<usize>,
    pub(super) lag: Option<i64>,
    /// Has the reason if the lag is unknown or incomplete.
    pub(super) lag_cell: Markup,
}

impl Summary {
    pub(super) fn new(report: &Result<DetailedReport, ErrorCode>) -> Self {
        let detailed = match report {
            Ok(detailed) => detailed,
            Err(ErrorCode::GROUP_AUTHORIZATION_FAILED) => return Self::unknown("no permission"),
            Err(_) => return Self::unknown("not available"),
        };
        let Report { group, partitions, .. } = &detailed.report;
        let mut topics = Vec::from_iter(partitions.iter().map(|partition| &partition.topic));
        topics.dedup();
        let (lag, missing) = cells::total_lag(detailed);
        Self {
            topic_count: topics.len(),
            topics: topics.into_iter().take(TOPICS_MAX).cloned().collect(),
            members: group.as_ref().map(|group| group.members.len()),
            lag: detailed.total_lag().known,
            lag_cell: html! { span { @if let Some(missing) = missing { (ui::badge(Tone::Warning, &missing)) " " } (lag) } },
        }
    }

    fn unknown(reason: &str) -> Self {
        Self { lag_cell: ui::muted(reason), ..Self::default() }
    }

    pub(super) fn topics_cell(&self) -> Markup {
        html! {
            span {
                @for (position, name) in self.topics.iter().enumerate() {
                    @if position > 0 { ", " }
                    (topic_heading::link(name))
                }
                @if self.topic_count > TOPICS_MAX {
                    span.muted { " and " (ui::number(self.topic_count - TOPICS_MAX)) " more" }
                }
                @if self.topics.is_empty() { (ui::absent()) }
            }
        }
    }
}
