use std::time::Duration;

use quorate_consensus::runtime::Moment;
use quorate_metadata::{
    configs::Values,
    security::{EntityName, QuotaEntity, SecurityMetadata},
};

use super::{Client, Quota, QuotaKey, QuotaTable, table::USAGES_MAX};

const KEY: QuotaKey = QuotaKey::ProducerByteRate;

struct Node {
    table: QuotaTable,
    metadata: SecurityMetadata,
}

impl Node {
    fn new() -> Self {
        Self { table: QuotaTable::new(Values::DEFAULTS), metadata: SecurityMetadata::default() }
    }

    /// `*` is the default, and an empty name is none.
    fn with(mut self, names: [&str; 3], key: QuotaKey, limit: f64) -> Self {
        let [user, client_id, ip] = names.map(|name| match name {
            "" => None,
            "*" => Some(EntityName::Default),
            name => Some(EntityName::Named(name.into())),
        });
        self.metadata.quotas.entry(QuotaEntity { user, client_id, ip }).or_default().set(key, Some(limit));
        self
    }

    fn find(&self, key: QuotaKey, user: &str, client_id: &str, now_ms: u64) -> Quota {
        self.table.find(&self.metadata, key, &Client::new(user, client_id), at(now_ms)).unwrap()
    }

    /// Uses the whole burst of a client; false if some of it was used before.
    fn has_burst(&self, user: &str, client_id: &str, now_ms: u64) -> bool {
        let quota = self.find(KEY, user, client_id, now_ms);
        quota.record(quota.burst(), at(now_ms)).is_zero()
    }
}

fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn at(now_ms: u64) -> Moment {
    Moment::default().plus(ms(now_ms))
}

fn quota(key: QuotaKey, limit: f64) -> Quota {
    Node::new().with(["*", "", ""], key, limit).find(key, "u", "c", 0)
}

#[test]
fn the_most_specific_entity_with_the_key_applies() {
    let mut node = Node::new().with(["u", "c", ""], QuotaKey::ConsumerByteRate, 99.0);
    let ascending =
        [("", "*"), ("", "c"), ("*", ""), ("*", "*"), ("*", "c"), ("u", ""), ("u", "*"), ("u", "c")];
    for (rank, (user, client_id)) in (1..).zip(ascending) {
        node = node.with([user, client_id, ""], KEY, f64::from(rank));
        assert_eq!(node.find(KEY, "u", "c", 0).limit, f64::from(rank));
    }
}

#[test]
fn an_address_overrides_the_default_also_on_an_ipv6_socket() {
    let key = QuotaKey::ConnectionCreationRate;
    let node = Node::new().with(["", "", "*"], key, 1.0).with(["", "", "127.0.0.1"], key, 2.0);
    let find =
        |ip: &str| node.table.find(&node.metadata, key, &Client::of_address(ip.parse().unwrap()), at(0));
    assert_eq!(["::1", "::ffff:127.0.0.1"].map(|ip| find(ip).unwrap().limit), [1.0, 2.0]);
}

#[test]
fn a_default_gives_each_name_an_allowance_that_its_clients_share() {
    let node = Node::new().with(["*", "", ""], KEY, 100.0);
    assert!(node.has_burst("alice", "one", 0) && node.has_burst("bob", "one", 0));
    assert!(!node.has_burst("alice", "two", 0));
}

#[test]
fn the_throttle_time_brings_the_rate_down_to_the_limit() {
    let quota = quota(KEY, 1000.0);
    assert_eq!(quota.record(10_000.0, at(0)), ms(0));
    assert_eq!(quota.record(5000.0, at(0)), ms(5000));
    // The window is padded to ten samples and the begun one.
    assert_eq!(quota.record(1000.0, at(3400)), ms(5600));
    assert_eq!(quota.record(9000.0, at(11_000)), ms(0));
}

#[test]
fn a_client_that_waits_gets_its_limit() {
    let (quota, mut now) = (quota(KEY, 10_000.0), at(0));
    for _ in 0..10_000 {
        now = now.plus(quota.record(1000.0, now));
    }
    assert!((at(950_000)..at(1_150_000)).contains(&now), "{now:?}");
}

#[test]
fn a_rejected_amount_is_not_counted_and_an_oversized_one_passes() {
    let quota = quota(QuotaKey::ConsumerByteRate, 1000.0);
    assert_eq!(quota.try_record(6000.0, at(0)), Ok(ms(0)));
    assert_eq!(quota.try_record(6000.0, at(0)), Err(ms(2000)));
    assert_eq!(quota.try_record(4000.0, at(0)), Ok(ms(0)));
    assert_eq!(quota.try_record(50_000.0, at(0)), Ok(ms(50_000)));
    assert_eq!(quota.try_record(50_000.0, at(0)), Err(ms(50_000)));
}

#[test]
fn throttle_times_are_bounded() {
    assert_eq!(quota(QuotaKey::RequestPercentage, 1.0).record(500.0, at(0)), ms(1000));
    assert_eq!(quota(KEY, f64::MIN_POSITIVE).record(1e9, at(0)), ms(i32::MAX as u64));
    assert_eq!(quota(QuotaKey::ControllerMutationRate, f64::INFINITY).record(1.0, at(0)), ms(0));
}

#[test]
fn a_debt_of_mutations_outlasts_the_window() {
    let key = QuotaKey::ControllerMutationRate;
    let node = Node::new().with(["*", "", ""], key, 2.0);
    let take = |partitions, now_ms| node.find(key, "u", "c", now_ms).try_record(partitions, at(now_ms));
    assert_eq!(take(122.0, 0), Ok(ms(0)));
    assert_eq!(take(1.0, 30_000), Err(ms(20_000)));
    assert_eq!(take(1.0, 50_000), Ok(ms(0)));
}

#[test]
fn a_flood_of_client_ids_shares_one_allowance_until_it_expires() {
    let node = Node::new().with(["", "*", ""], KEY, 100.0).with(["", "named", ""], KEY, 100.0);
    let held = node.find(KEY, "u", "connected", 0);
    let served = (0..USAGES_MAX + 100).filter(|id| node.has_burst("u", &id.to_string(), 0)).count();
    assert_eq!(served, USAGES_MAX);
    assert!(node.has_burst("u", "named", 0));
    assert!(["late", "later", "connected"].iter().all(|id| node.has_burst("u", id, 11_000)));
    assert_eq!(held.record(100.0, at(11_000)), ms(1000));
}

#[test]
fn only_the_start_of_a_long_client_id_is_kept() {
    let node = Node::new().with(["", "*", ""], KEY, 100.0);
    assert!(node.has_burst("u", &"é".repeat(16_000), 0));
    assert!(!node.has_burst("u", &"é".repeat(15_000), 0));
}

#[test]
fn a_throttle_is_reported_for_a_minute_and_a_rate_for_its_window() {
    let node = Node::new().with(["*", "", ""], KEY, 100.0);
    node.find(KEY, "heavy", "a", 0).record(1500.0, at(0));
    node.find(KEY, "light", "a", 0).record(200.0, at(0));
    let reported = |now_ms| {
        // A lookup expires the idle entries.
        node.find(KEY, "other", "a", now_ms);
        let mut usages = node.table.usages(at(now_ms));
        usages.sort_by_key(|usage| usage.entity.user.clone());
        Vec::from_iter(usages.iter().map(|usage| (usage.rate, usage.limit, usage.throttle)))
    };
    assert_eq!(reported(0), [(150.0, 100.0, ms(5000)), (20.0, 100.0, ms(0))]);
    assert_eq!(reported(65_000), [(0.0, 100.0, ms(5000))]);
    assert_eq!(reported(80_000), []);
}
