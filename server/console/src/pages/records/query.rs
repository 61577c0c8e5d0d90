//! The parameters of a list of records.

use std::{ops::RangeInclusive, sync::Arc};

use quorate_client::offsets::parse_time;
use quorate_metadata::configs::items;
use quorate_schemas::{Schemas, View};

use super::{
    cursor::Cursor,
    filter::Filter,
    formats::{Formats, KEY_FORMAT, VALUE_FORMAT},
    row,
    selector::Selector,
};
use crate::{error::Error, params::Params, ui};

/// A list sends a request for each partition, and its URL has an offset for each. Proxies accept URLs of 8 KB.
pub(super) const PARTITIONS_MAX: i32 = 500;
/// A few seconds of reading. A search of old records displaces as much of the page cache.
pub(super) const BUDGET_MIB_MAX: usize = 1024;
/// More would leave no room for their values.
const COLUMNS_MAX: usize = 8;
/// The fields of the form.
pub(super) const FIELDS: [&str; 12] = [
    "topic",
    "from",
    "at",
    "partition",
    "key",
    "header",
    "text",
    "filter",
    KEY_FORMAT,
    VALUE_FORMAT,
    "budget",
    "columns",
];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Start {
    Newest,
    /// The newest records, and then those that arrive.
    Live,
    /// The same offset in each partition.
    Offset(i64),
    /// In ms since the Unix epoch.
    Time(i64),
}

pub(super) struct Query {
    pub(super) topic: String,
    pub(super) start: Start,
    /// The user's choice, which may extend beyond the topic.
    pub(super) chosen: RangeInclusive<i32>,
    pub(super) filter: Arc<Filter>,
    pub(super) formats: Formats,
    /// The fields that a row shows instead of the value.
    pub(super) columns: Vec<String>,
    pub(super) budget_bytes: usize,
    pub(super) cursor: Cursor,
}

impl Query {
    pub(super) fn parse(params: &Params, now_ms: i64) -> Result<Self, Error> {
        let chosen = partitions(params.text("partition").trim());
        let cursor = params.get("cursor").map_or(Some(Cursor::default()), Cursor::parse);
        let columns = Vec::from_iter(items(params.text("columns")).into_iter().map(str::to_owned));
        if columns.len() > COLUMNS_MAX {
            return Err(Error::invalid(format!("a list has at most {COLUMNS_MAX} columns")));
        }
        Ok(Self {
            topic: params.required("topic")?.to_owned(),
            start: start(params.text("from"), params.text("at").trim(), now_ms).map_err(Error::invalid)?,
            chosen: chosen
                .ok_or_else(|| Error::invalid("invalid partition: use a number, or a range such as 0-9"))?,
            filter: Arc::new(Filter::new(params)),
            formats: Formats::parse(params)?,
            columns,
            budget_bytes: params.number("budget")?.unwrap_or(BUDGET_MIB_MAX).clamp(1, BUDGET_MIB_MAX) << 20,
            cursor: cursor.ok_or_else(|| Error::invalid("the link has an invalid cursor: search again"))?,
        })
    }

    /// Fails for a format whose schema is not configured, and for an invalid expression.
    pub(super) async fn selector(&self, schemas: &Schemas) -> Result<Selector, Error> {
        let fields = self.formats.decoder(schemas, &self.topic, self.filter.conditions.clone())?;
        fields.check_conditions().await.map_err(Error::invalid)?;
        let mut view = View::up_to(row::VALUE_BYTES_MAX);
        view.columns.clone_from(&self.columns);
        Ok(Selector::new(self.filter.clone(), fields, view))
    }

    /// The chosen partitions that fit into one list.
    pub(super) fn partitions(&self) -> RangeInclusive<i32> {
        let first = *self.chosen.start();
        first..=first.saturating_add(PARTITIONS_MAX - 1).min(*self.chosen.end())
    }
}

/// A URL with the fields of the form, of which `changes` replace or add some.
pub(super) fn url(path: &str, params: &Params, changes: &[(&str, &str)]) -> String {
    let kept = FIELDS.into_iter().filter(|name| changes.iter().all(|change| change.0 != *name));
    let pairs = kept.map(|name| (name, params.text(name))).chain(changes.iter().copied());
    ui::url(path, &pairs.filter(|(_, value)| !value.is_empty()).collect::<Vec<_>>())
}

fn start(from: &str, at: &str, now_ms: i64) -> Result<Start, String> {
    match (from, at.parse::<i64>()) {
        ("" | "newest", _) => Ok(Start::Newest),
        ("live", _) => Ok(Start::Live),
        ("oldest", _) => Ok(Start::Offset(0)),
        ("offset", Ok(offset @ 0..)) => Ok(Start::Offset(offset)),
        ("offset", _) => Err("invalid offset: use a number from 0".to_owned()),
        ("time", _) => {
            parse_time(at, now_ms).map(Start::Time).map_err(|remedy| format!("invalid time: {remedy}"))
        }
        _ => Err("'from' must be newest, live, oldest, offset or time".to_owned()),
    }
}

fn partitions(text: &str) -> Option<RangeInclusive<i32>> {
    if text.is_empty() {
        return Some(0..=i32::MAX);
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.trim().parse().ok()?..=last.trim().parse().ok()?).filter(|range| !range.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn a_time_may_be_copied_from_the_list_or_be_short() {
        for at in [
            "86400000",
            "1970-01-02",
            "1970-01-02 00:00",
            "1970-01-02 00:00:00.000 UTC",
            "1970-01-02T02:00:00+02:00",
        ] {
            assert_eq!(start("time", at, 0), Ok(Start::Time(86_400_000)), "{at}");
        }
        assert_eq!(start("time", "1969-12-31T23:59:59.999", 0), Ok(Start::Time(0)));
        assert!(start("time", "noon", 0).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_shown_time_is_read_back(unix_ms in 0..1_i64 << 47) {
            let html = ui::time(unix_ms).0;
            let shown = html.split(['<', '>']).nth(2).unwrap();
            prop_assert_eq!(start("time", shown, 0), Ok(Start::Time(unix_ms)));
        }

        #[test]
        fn an_accepted_query_is_within_the_limits(
            text in "topic=t&from=(offset|time)&at=-?[0-9]{1,20}&partition=(-?([0-9]{1,4}|2147483647)){0,2}&budget=[0-9]{0,20}",
        ) {
            if let Ok(query) = Query::parse(&Params::parse(text.as_bytes()).unwrap(), 0) {
                prop_assert!(matches!(query.start, Start::Offset(0..) | Start::Time(0..)));
                prop_assert!(*query.partitions().start() >= 0 && (1..=500).contains(&query.partitions().count()));
                prop_assert!((1..=1 << 30).contains(&query.budget_bytes));
            }
        }
    }
}
