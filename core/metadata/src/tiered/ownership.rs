//! The part of the image that decides whether a cluster owns its bucket.

use crate::{
    command::{Command, ConfigChange, ConfigOperation, ConfigTarget, NoOp, SetConfigs},
    configs::{
        Values,
        keys::{QUORATE_TIERED_DRILL, QUORATE_TIERED_TAKE_OVER},
    },
    image::Image,
};

/// The cluster config with the tokens that controllers have written into the object `owner`, or were about to, oldest first. It is
/// no key, so no request describes or sets it, and every release stores it unchanged.
pub const TOKENS: &str = "quorate.tiered.owner.tokens";

/// Begins the entry of [`TOKENS`] that has the takeover under which the cluster has last owned the bucket.
const TAKEOVER: &str = "takeover:";

/// Each controller that ends before its write leaves a token.
const TOKENS_MAX: usize = 8;

/// Returns the form of a token in configs and messages.
#[must_use]
pub fn token_text(token: u64) -> String {
    format!("{token:016x}")
}

#[must_use]
pub fn tokens(image: &Image) -> Vec<u64> {
    let texts = image.cluster_configs.get(TOKENS).into_iter().flat_map(|list| list.split(','));
    texts.filter_map(|text| u64::from_str_radix(text, 16).ok()).collect()
}

/// Returns the command that adds a token, and removes those that `stored`, the one in the bucket, has replaced.
#[must_use]
pub fn add_token(image: &Image, stored: Option<u64>, new: u64) -> Command {
    let mut tokens = tokens(image);
    tokens.drain(..tokens.iter().position(|token| Some(*token) == stored).unwrap_or(0));
    if tokens.len() >= TOKENS_MAX {
        tokens.remove(1);
    }
    tokens.push(new);
    set(&tokens, last_takeover(image))
}

/// Returns the takeover under which this cluster has last owned the bucket; 0 before the first one.
#[must_use]
pub fn last_takeover(image: &Image) -> u64 {
    let text = image.cluster_configs.get(TOKENS).and_then(|list| list.split_once(TAKEOVER));
    text.and_then(|(_, text)| u64::from_str_radix(text, 16).ok()).unwrap_or(0)
}

/// Returns the command that sets [`last_takeover`].
#[must_use]
pub fn record_takeover(image: &Image, takeover: u64) -> Command {
    set(&tokens(image), takeover)
}

fn set(tokens: &[u64], takeover: u64) -> Command {
    let takeover = (takeover != 0).then(|| format!("{TAKEOVER}{}", token_text(takeover)));
    let value = Vec::from_iter(tokens.iter().copied().map(token_text).chain(takeover)).join(",");
    let change = ConfigChange { name: TOKENS.to_owned(), value, operation: ConfigOperation::Set.into() };
    Command::SetConfigs(SetConfigs { target: Some(ConfigTarget::Cluster(NoOp {})), changes: vec![change] })
}

/// Returns whether the operator has requested to take the bucket from the owner with this token.
#[must_use]
pub fn takes_over(image: &Image, token: u64) -> bool {
    image.cluster_configs.get(QUORATE_TIERED_TAKE_OVER.name).is_some_and(|text| *text == token_text(token))
}

#[must_use]
pub fn is_drill(image: &Image) -> bool {
    Values::of(&image.cluster_configs).is(QUORATE_TIERED_DRILL, true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMetadata;

    #[test]
    fn the_stored_token_stays_until_a_later_one_is_stored() {
        let mut metadata = TestMetadata::with_brokers(1, &[]);
        for new in 1..=20 {
            let command = add_token(&metadata.image, Some(2), new);
            metadata.accept(command);
        }
        assert_eq!(tokens(&metadata.image), [2, 14, 15, 16, 17, 18, 19, 20]);
        let command = record_takeover(&metadata.image, 9);
        metadata.accept(command);
        let command = add_token(&metadata.image, Some(19), 21);
        metadata.accept(command);
        assert_eq!((tokens(&metadata.image), last_takeover(&metadata.image)), (vec![19, 20, 21], 9));
    }
}
