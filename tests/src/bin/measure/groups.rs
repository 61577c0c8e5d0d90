//! Measures consumer groups.

use quorate_tests::clients::java;

use super::{
    REPEATS, coordinator_failover, create_topic, go_client, numbers, output, resident, row,
    single_node::{NAMES, on_both},
};

const PROTOCOLS: [&str; 2] = ["classic", "consumer"];
const MEMBERS: [usize; 3] = [10, 100, 1000];

/// Measures the time until the Java consumer of a new group receives a record.
pub(super) fn subscribe() {
    println!("subscribe to the first record, one node, group.initial.rebalance.delay.ms=0, ms: median (max)");
    let [ours, kafka] = on_both("group.initial.rebalance.delay.ms=0\n", |node| {
        PROTOCOLS.map(|protocol| {
            let args = [&node.bootstrap, "first", protocol, &REPEATS.to_string()];
            let mut times = numbers(java("Subscribe").args(args));
            times.sort_by(f64::total_cmp);
            times
        })
    });
    for (at, protocol) in PROTOCOLS.iter().enumerate() {
        row(protocol, &ours[at], &kafka[at]);
    }
}

/// Measures how long groups of both protocols take to start, to include a further member, and to replace one that leaves.
pub(super) fn rebalances() {
    println!(
        "rebalance until all members own their partitions, one node, ms: all join / one more / one leaves"
    );
    let [ours, kafka] = on_both("", |node| {
        MEMBERS.map(|members| {
            let (topic, count) = (format!("rebalance-{members}"), members.to_string());
            create_topic(&node.bootstrap, &topic, members);
            PROTOCOLS.map(|protocol| {
                numbers(&mut go_client(&node.bootstrap, "rebalance", &[&topic, protocol, &count]))
            })
        })
    });
    for (at, protocol) in PROTOCOLS.iter().enumerate() {
        for ((members, ours), kafka) in MEMBERS.iter().zip(&ours).zip(&kafka) {
            println!(
                "  {protocol:<9} {members:5} members   quorate {:.0?}   kafka {:.0?}",
                ours[at], kafka[at]
            );
        }
    }
}

/// Measures the memory of committed offsets and of members.
pub(super) fn memory() {
    println!(
        "memory of 10,000 groups with 100 offsets, then 1,000 groups with 10 members (consumer protocol)"
    );
    println!("bytes: growth of Quorate's resident memory, and of Kafka's live heap");
    let results = on_both("group.consumer.session.timeout.ms=60000\n", |node| {
        create_topic(&node.bootstrap, "offsets", 100);
        create_topic(&node.bootstrap, "members", 10);
        let after = |command, args: [&str; 3]| {
            output(&mut go_client(&node.bootstrap, command, &args));
            node.used_bytes()
        };
        // Loads every partition of `__consumer_offsets`.
        let idle = after("fill-offsets", ["offsets", "200", "1"]);
        let offsets = after("fill-offsets", ["offsets", "10000", "100"]);
        let members = after("fill-members", ["members", "1000", "10"]);
        ((offsets - idle) / 1e6, (members - offsets) / 1e4, resident(node.pid).0)
    });
    for (name, (offset, member, resident)) in NAMES.iter().zip(results) {
        println!(
            "  {name:<8} {offset:5.0} bytes an offset {member:6.0} bytes a member {resident:6.0} MiB resident"
        );
    }
}

/// Measures commits per second, and the time without a commit after a coordinator was killed.
pub(super) fn commits() {
    println!("offset commits per second of 1 and 16 groups, one node");
    let [ours, kafka] = on_both("", |node| {
        let rate = |groups, seconds| {
            numbers(&mut go_client(&node.bootstrap, "commits", &["first", groups, seconds]))
        };
        // The first run is not counted, as the JVM compiles during it.
        rate("16", "10");
        [rate("1", "4"), rate("16", "4")].concat()
    });
    println!("  quorate {ours:.0?}   kafka {kafka:.0?}");
    coordinator_failover::print(1, |bootstrap, topic| {
        go_client(bootstrap, "commit-gap", &[topic, "gap", "3"])
    });
}
