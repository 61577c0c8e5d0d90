//! No copy has more readers than its original, unless a command accepts that.

use quorate_tests::migration::{OPEN_AUTHORIZER, start_pair};

use super::fill;

#[test]
fn a_protected_topic_that_appears_later_is_not_copied_into_the_open() {
    let (_clusters, [source, target]) = start_pair(OPEN_AUTHORIZER);
    fill(&source, &["a"]);
    target.quorate("mirror create source");
    target.assert_refused("migrate source --exclude-topics a --yes", "--topics");
    source.quorate("acl add ops --operation Read --topic salaries");
    fill(&source, &["salaries"]);
    target.await_output("mirror status source", "more users could read its copy");
    assert!(!target.quorate("topic list").contains("salaries"));
    target.quorate("mirror create source --accept access");
    assert!(target.quorate("topic list").contains("salaries"));
    target.assert_refused("mirror check source", "--accept access");
}

#[test]
fn a_resync_copies_no_protected_topic_into_the_open() {
    let (_clusters, [source, target]) = start_pair(OPEN_AUTHORIZER);
    target.quorate("topic create salaries --partitions 1");
    target.quorate("mirror create source");
    source.quorate("acl add ops --operation Read --topic salaries");
    fill(&source, &["salaries"]);
    target.assert_refused("mirror resync source --yes", "--accept access");
    assert_eq!(target.values("salaries"), "");
    target.quorate("mirror resync source --yes --accept access");
    target.await_output("consume salaries", "b\nc");
}

#[test]
fn a_wildcard_here_opens_only_the_later_topics_that_a_command_has_accepted() {
    let (_clusters, [source, target]) = start_pair(&OPEN_AUTHORIZER.replace("found=true", "found=false"));
    fill(&source, &["a", "pilot"]);
    target.quorate("mirror create source --access");
    target.quorate("acl add analyst --operation Read --topic *");
    target.quorate("migrate source --topics pilot --accept access --yes");
    fill(&source, &["salaries", "weather"]);
    target.quorate("mirror create source --topics weather --accept access");
    target.await_output("mirror status source", "more users could read its copy");
    let topics = target.quorate("topic list");
    assert!(topics.contains("weather") && !topics.contains("salaries"), "{topics}");
}
