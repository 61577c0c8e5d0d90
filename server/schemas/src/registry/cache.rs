//! The results of queries, within limits. The one that was not used for the longest time is dropped first.

use std::{collections::HashMap, sync::Arc, time::Duration};

use quorate_consensus::runtime::Moment;

use super::{failure::Failure, query::Query};
use crate::source::Source;

const ENTRIES_MAX: usize = 1000;
/// In bytes of text. Compiled schemas take several times as much.
const WEIGHT_MAX: usize = 16 << 20;
/// For failures and latest versions. The schema of an id or a version never changes.
const LIFETIME: Duration = Duration::from_secs(10);

/// A schema from a registry.
#[derive(Clone)]
pub(crate) struct Registered {
    /// The response for a GUID may have none.
    pub(crate) id: Option<i32>,
    pub(crate) source: Arc<Source>,
}

pub(super) type Outcome = Result<Registered, Failure>;

#[derive(Default)]
pub(super) struct Cache {
    entries: HashMap<Query, Entry>,
}

struct Entry {
    outcome: Outcome,
    expiry: Option<Moment>,
    last_use: Moment,
}

impl Cache {
    pub(super) fn get(&mut self, query: &Query, now: Moment) -> Option<Outcome> {
        let entry =
            self.entries.get_mut(query).filter(|entry| entry.expiry.is_none_or(|expiry| now < expiry))?;
        entry.last_use = now;
        Some(entry.outcome.clone())
    }

    pub(super) fn insert(&mut self, query: Query, outcome: Outcome, now: Moment) {
        let expires = outcome.is_err() || matches!(query, Query::Version(_, None));
        self.entries.retain(|_, entry| entry.expiry.is_none_or(|expiry| now < expiry));
        self.entries
            .insert(query, Entry { outcome, expiry: expires.then(|| now.plus(LIFETIME)), last_use: now });
        while self.entries.len() > ENTRIES_MAX || self.weight() > WEIGHT_MAX {
            let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.last_use);
            let Some(oldest) = oldest.map(|(query, _)| query.clone()) else { return };
            self.entries.remove(&oldest);
        }
    }

    fn weight(&self) -> usize {
        self.entries.values().flat_map(|entry| &entry.outcome).map(|found| found.source.weight()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{SchemaId, SchemaKind, registry::FailureKind};

    fn compiled(kind: SchemaKind, text: &str) -> Outcome {
        let source = Arc::new(Source::new(String::new(), kind, text.to_owned(), Vec::new()));
        source.schema().unwrap();
        Ok(Registered { id: None, source })
    }

    #[test]
    fn failures_and_latest_versions_expire_and_the_oldest_entry_makes_room() {
        let found = compiled(SchemaKind::Avro, "\"int\"");
        let id = |id| Query::Id(SchemaId::Number(id), "s".into());
        let (mut cache, latest) = (Cache::default(), Query::Version("s".into(), None));
        cache.insert(id(1), found.clone(), Moment(0));
        cache.insert(id(2), Err(Failure::new(FailureKind::Unknown, "unknown")), Moment(0));
        cache.insert(latest.clone(), found.clone(), Moment(0));
        let mut has = |now| [id(1), id(2), latest.clone()].map(|query| cache.get(&query, now).is_some());
        assert_eq!(has(Moment(1)), [true; 3]);
        let later = Moment(0).plus(LIFETIME);
        assert_eq!(has(later), [true, false, false]);
        for number in 2..=1001 {
            cache.insert(id(number), found.clone(), later.plus(Duration::from_nanos(number as u64)));
        }
        assert_eq!(cache.entries.len(), ENTRIES_MAX);
        assert!(cache.get(&id(1), later).is_none() && cache.get(&id(2), later).is_some());
    }

    #[test]
    fn patterns_count_for_more_than_their_text() {
        let text = format!(r#"{{"anyOf":[{}]}}"#, [r#"{"pattern":"a"}"#; 100].join(","));
        let found = compiled(SchemaKind::Json, &text);
        let mut cache = Cache::default();
        for version in 0..30 {
            cache.insert(Query::Version("s".into(), Some(version)), found.clone(), Moment(0));
        }
        assert_eq!(cache.entries.len(), 20);
    }
}
