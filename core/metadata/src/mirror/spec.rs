//! The operator's choices for a mirror.

use prost::Message;

use super::Wave;
use crate::internal_topics::is_internal;

const NAME_BYTES_MAX: usize = 64;
/// The patterns of one list. They may name each topic of a large cluster.
const PATTERNS_MAX: usize = 10_000;
const PATTERN_BYTES_MAX: usize = 255;
/// A spec is a part of one entry.
const SPEC_BYTES_MAX: usize = 512 << 10;

/// In a pattern, `*` matches any characters.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MirrorSpec {
    /// See [`check_name`].
    #[prost(string, tag = "1")]
    pub name: String,
    /// Patterns of the topics that are added to the mirror. A topic that it has stays when the patterns change.
    #[prost(string, repeated, tag = "2")]
    pub topics: Vec<String>,
    #[prost(string, repeated, tag = "3")]
    pub excluded_topics: Vec<String>,
    /// Patterns of the groups whose offsets are imported.
    #[prost(string, repeated, tag = "4")]
    pub groups: Vec<String>,
    /// ACLs and quotas are copied too.
    #[prost(bool, tag = "5")]
    pub copies_access: bool,
    /// The bytes a second that each broker fetches; 0 for no limit.
    #[prost(uint64, tag = "6")]
    pub throttle: u64,
    /// An empty partition begins with the batch of the first record from this time on; with 0, at the source's log start offset.
    #[prost(int64, tag = "7")]
    pub from_ms: i64,
    /// 0 selects that of the source as far as there are brokers, and at least `default.replication.factor`.
    #[prost(int32, tag = "8")]
    pub replication_factor: i32,
    /// New copies are tiered unless they are compacted. Without it, those are whose source is.
    #[prost(bool, tag = "9")]
    pub is_tiered: bool,
    /// They replace the groups, the start, the replication factor and the tiering for some new copies: see [`MirrorSpec::options`].
    #[prost(message, repeated, tag = "10")]
    pub waves: Vec<Wave>,
    /// The names of the promoted topics that were deleted here, or removed from the mirror. They are not selected.
    #[prost(string, repeated, tag = "11")]
    pub departed_topics: Vec<String>,
    /// Patterns of the new topics that are copied although more users can read them here than in the source.
    #[prost(string, repeated, tag = "13")]
    pub exposed_topics: Vec<String>,
    /// The source's `allow.everyone.if.no.acl.found`, as a command has found it with the operator's login.
    #[prost(bool, optional, tag = "14")]
    pub source_allows_everyone: Option<bool>,
}

impl MirrorSpec {
    /// Returns a mirror of all topics and groups.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), topics: vec!["*".into()], groups: vec!["*".into()], ..Self::default() }
    }

    /// Checks the name, the numbers and the limits.
    ///
    /// # Errors
    /// The violated rule.
    pub fn check(&self) -> Result<(), String> {
        check_name(&self.name)?;
        let mut lists =
            vec![&self.topics, &self.excluded_topics, &self.departed_topics, &self.exposed_topics];
        lists.extend(self.group_patterns().chain(self.waves.iter().map(|wave| &wave.topics)));
        if lists.iter().any(|list| list.len() > PATTERNS_MAX) || self.encoded_len() > SPEC_BYTES_MAX {
            return Err(format!(
                "a mirror has at most {PATTERNS_MAX} patterns in a list, and {SPEC_BYTES_MAX} bytes in all: combine names with '*'"
            ));
        }
        if lists.into_iter().flatten().any(|pattern| pattern.is_empty() || pattern.len() > PATTERN_BYTES_MAX)
        {
            return Err(format!("a pattern has 1 to {PATTERN_BYTES_MAX} bytes"));
        }
        let mut factors =
            self.waves.iter().map(|wave| wave.options.replication_factor).chain([self.replication_factor]);
        if factors.any(|factor| !(0..=i16::MAX.into()).contains(&factor)) {
            return Err(format!("the replication factor is at most {}, or 0 for the default", i16::MAX));
        }
        if self.waves.iter().map(|wave| wave.options.from_ms).chain([self.from_ms]).any(i64::is_negative) {
            return Err("the time of the first record is before 1970".to_owned());
        }
        Ok(())
    }

    /// Returns whether a topic of the source is added. Those of coordinators never are.
    #[must_use]
    pub fn selects_topic(&self, name: &str) -> bool {
        !is_internal(name)
            && name != "__share_group_state"
            && matches_any(&self.topics, name)
            && !matches_any(&self.excluded_topics, name)
            && !self.departed_topics.iter().any(|departed| departed == name)
    }

    /// Returns whether the offsets of a group are imported for some new copies.
    #[must_use]
    pub fn selects_group(&self, name: &str) -> bool {
        self.group_patterns().any(|patterns| matches_any(patterns, name))
    }
}

/// Checks the name of a source, which becomes a part of a file name.
///
/// # Errors
/// The rule, without the name.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_permitted = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.bytes().all(is_permitted) {
        return Err(format!("the name of a source has 1 to {NAME_BYTES_MAX} letters, digits, '-' and '_'"));
    }
    Ok(())
}

/// Returns whether one of the patterns matches the whole name.
#[must_use]
pub fn matches_any(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| matches(pattern, name).is_some())
}

fn matches(pattern: &str, name: &str) -> Option<()> {
    let mut parts = pattern.split('*');
    let rest = name.strip_prefix(parts.next()?)?;
    let Some(last) = parts.next_back() else { return rest.is_empty().then_some(()) };
    parts.try_fold(rest.strip_suffix(last)?, |rest, part| Some(rest.split_once(part)?.1)).map(drop)
}
