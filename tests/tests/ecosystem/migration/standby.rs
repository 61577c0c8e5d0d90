//! A second site of Quorate takes over, and hands back.

use quorate_tests::{
    clients::transact,
    migration::{Side, define_source, prepare_target, start},
};

use super::{catch_up, start_target};

#[test]
fn a_standby_takes_over_during_a_transaction_and_the_primary_follows_it() {
    let mut primary = start(prepare_target(3, ""));
    let first = Side::of(&primary);
    let (standby, second) = start_target(3, &first);
    first.quorate("topic create events --partitions 1");
    transact(&primary, "job", "events", &["a", "commit", "torn"]);
    assert_eq!(first.quorate("consume events --group billing --max 1"), "a\n");
    catch_up(&second);
    second.await_output("group describe billing", "events");

    primary.ids().into_iter().for_each(|id| primary.node(id).kill());
    assert!(second.quorate("mirror failover source --yes").contains("abort"));
    transact(&standby, "job", "events", &["b", "commit"]);
    assert_eq!(second.values("events"), "0=a 4=b");
    assert_eq!(second.quorate("consume events --group billing --isolation read_committed --max 1"), "b\n");

    let primary = start(primary);
    transact(&primary, "job", "events", &["only-on-the-primary", "commit"]);
    define_source(&primary, &second);
    first.quorate("mirror create source");
    first.assert_refused("mirror resync source --topics events", "--yes");
    assert!(first.values("events").contains("only-on-the-primary"));
    first.quorate("mirror resync source --topics events --yes");
    second.produce("events", "c");
    first.quorate("migrate source --yes");
    transact(&primary, "job", "events", &["d", "commit"]);
    assert_eq!(first.values("events"), "0=a 4=b 6=c 7=d");
    assert_eq!(first.quorate("consume events --group billing --isolation read_committed --max 2"), "c\nd\n");
}
