use std::{sync::Arc, time::Duration};

use quorate_consensus::runtime::{Moment, Rng};
use quorate_metadata::Image;
use quorate_protocol::{compression::Codec, errors::ErrorCode};
use uuid::Uuid;

use super::{instances::INSTANCES_MAX, series::SERIES_MAX, *};

const ID: Uuid = Uuid::from_u128(2);

fn client() -> ClientAttributes<'static> {
    let source = "[::ffff:10.0.0.1]:5000".parse().unwrap();
    ClientAttributes {
        instance: ID,
        client_id: "billing",
        software_name: "java",
        software_version: "4",
        source,
    }
}

/// The subscription of [`client`], given `metrics`, `interval.ms` and `match` of each resource.
fn subscription(resources: &[[&str; 3]]) -> ClientSubscription {
    let mut image = Image::default();
    for (number, values) in resources.iter().enumerate() {
        let keys = ["metrics", "interval.ms", "match"].map(str::to_owned);
        let configs = keys.into_iter().zip(values.map(str::to_owned)).collect();
        image.client_metrics_configs.insert(number.to_string().into(), Arc::new(configs));
    }
    Subscriptions::of(&image).for_client(&client())
}

fn everything() -> ClientSubscription {
    subscription(&[["*", "30000", ""]])
}

fn at(seconds: u64) -> Moment {
    Moment(0).plus(Duration::from_secs(seconds))
}

fn push() -> Push {
    Push { instance: ID, subscription_id: everything().id, is_terminating: false, compression_type: 0 }
}

fn field(number: u32, content: impl AsRef<[u8]>) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::bytes::encode(number, &content.as_ref().to_vec(), &mut encoded);
    encoded
}

fn point(value: f64, attributes: &[(&str, &str)]) -> Vec<u8> {
    let mut point = Vec::new();
    prost::encoding::double::encode(4, &value, &mut point);
    for (key, value) in attributes {
        point.extend(field(7, [field(1, key), field(2, field(1, value))].concat()));
    }
    field(1, point)
}

fn metric(name: &str, data: Vec<u8>) -> Vec<u8> {
    field(1, field(2, field(2, [field(1, name), data].concat())))
}

fn gauge(name: &str, attributes: &[(&str, &str)]) -> Vec<u8> {
    metric(name, field(5, point(1.5, attributes)))
}

fn monotonic_sum(name: &str, temporality: u8) -> Vec<u8> {
    metric(name, field(7, [point(7.0, &[]), vec![2 << 3, temporality, 3 << 3, 1]].concat()))
}

fn decoded(payload: &[u8]) -> Result<ClientSeries, ErrorCode> {
    decode(Codec::None, payload, 1 << 20, &client(), &everything())
}

fn lines(series: &ClientSeries) -> Vec<String> {
    series.values.iter().map(|((name, labels), value)| format!("{name} {labels:?} {value}")).collect()
}

#[test]
fn a_client_gets_the_union_of_the_subscriptions_whose_expressions_all_match() {
    let found = subscription(&[
        ["a.b,c", "2000", "client_id=bill.*, client_source_address=10.0.0.1"],
        ["a", "3000", ""],
        ["x", "100", "client_id=bill"],
        ["y", "100", "client_id=billing,client_software_name=librdkafka"],
    ]);
    assert_eq!(Vec::from_iter(&found.prefixes), ["a", "c"]);
    assert_eq!(found.interval, Duration::from_secs(2));
    assert_eq!(["a.c", "b", "c"].map(|name| found.contains(name)), [true, false, true]);
    assert_eq!(subscription(&[["a", "30000", ""], ["*", "40000", ""]]), everything());
    assert_ne!(found.id, everything().id);
}

#[test]
fn gauges_and_cumulative_sums_become_series_that_cannot_forge_others() {
    let labels = [("node.id", "1"), ("node_id", "2\n"), ("client_id", "x"), ("__name__", "up"), ("e", "")];
    let payload = [
        gauge("org.apache.kafka.producer.rate", &labels),
        gauge("up 1\n", &[]),
        monotonic_sum("sent", 2),
        monotonic_sum("delta", 1),
        metric("histogram", field(9, point(1.0, &[]))),
        metric("average", field(5, point(f64::NAN, &[]))),
        gauge("wide", &[("a", "b"); 17]),
    ];
    let series = decoded(&payload.concat()).unwrap();
    let expected = [
        r#"kafka_client_producer_rate [("node_id", "2_")] 1.5"#,
        "kafka_client_sent_total [] 7",
        "kafka_client_up_1_ [] 1.5",
    ];
    assert_eq!(lines(&series), expected);
    assert_eq!(series.dropped, 3);
    let unsubscribed = decode(Codec::None, &payload.concat(), 1 << 20, &client(), &subscription(&[]));
    assert!(unsubscribed.unwrap().values.is_empty());
}

#[test]
fn a_push_is_limited_in_series_and_in_decompressed_bytes() {
    let payload: Vec<u8> = (0..SERIES_MAX + 5).flat_map(|number| gauge(&number.to_string(), &[])).collect();
    let series = decoded(&payload).unwrap();
    assert_eq!((series.values.len(), series.dropped), (SERIES_MAX, 5));
    let compressed = zstd::encode_all(&*payload, 1).unwrap();
    let error = |bytes_max| decode(Codec::Zstd, &compressed, bytes_max, &client(), &everything()).err();
    assert_eq!(
        [error(payload.len()), error(payload.len() - 1)],
        [None, Some(ErrorCode::TELEMETRY_TOO_LARGE)]
    );
}

#[test]
fn damaged_payloads_are_rejected_or_decoded_without_a_panic() {
    let payload = gauge("name", &[("topic", "orders")]);
    for end in 1..payload.len() {
        assert_eq!(decoded(&payload[..end]).err(), Some(ErrorCode::INVALID_RECORD));
    }
    let rng = Rng::seeded(1);
    for _ in 0..2000 {
        let mut damaged = payload.clone();
        damaged[rng.below(payload.len() as u64) as usize] = rng.next_u64() as u8;
        assert!(matches!(decoded(&damaged), Ok(_) | Err(ErrorCode::INVALID_RECORD)));
    }
}

#[test]
fn requests_within_the_interval_are_throttled_except_the_first_and_the_last_push() {
    let (mut instances, all) = (Instances::new(0), everything());
    assert_eq!(instances.subscribe(ID, &all, at(0)), Ok(()));
    assert_eq!(instances.subscribe(ID, &all, at(1)), Err(ErrorCode::THROTTLING_QUOTA_EXCEEDED));
    for (seconds, push, error) in [
        (2, push(), None),
        (31, push(), Some(ErrorCode::THROTTLING_QUOTA_EXCEEDED)),
        (32, push(), None),
        (33, Push { is_terminating: true, ..push() }, None),
        (70, push(), Some(ErrorCode::INVALID_REQUEST)),
        (70, Push { instance: Uuid::nil(), ..push() }, Some(ErrorCode::INVALID_REQUEST)),
    ] {
        assert_eq!(instances.admit(push, &all, at(seconds)).err(), error, "{seconds}");
    }
}

#[test]
fn a_client_subscribes_again_at_once_after_an_unknown_codec_or_a_changed_subscription() {
    let (mut instances, all, changed) = (Instances::new(0), everything(), subscription(&[]));
    let unknown = Push { compression_type: 9, ..push() };
    assert_eq!(instances.admit(unknown, &all, at(0)), Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE));
    assert_eq!(instances.subscribe(ID, &all, at(0)), Ok(()));
    assert_eq!(instances.admit(push(), &changed, at(1)), Err(ErrorCode::UNKNOWN_SUBSCRIPTION_ID));
    assert_eq!(instances.subscribe(ID, &changed, at(1)), Ok(()));
}

#[test]
fn instances_and_bytes_are_limited_and_expire() {
    let series = || decoded(&gauge("a", &[])).unwrap();
    let (mut instances, all) = (Instances::new(2 * series().bytes), everything());
    for id in [2, 3, 4].map(Uuid::from_u128) {
        instances.subscribe(id, &all, at(0)).unwrap();
        instances.store(id, series());
    }
    instances.store(ID, series());
    for number in 0..INSTANCES_MAX {
        instances.subscribe(Uuid::from_u128(10 + number as u128), &all, at(1)).unwrap();
    }
    let full = instances.status(at(89));
    assert_eq!(
        (full.instances, full.memory.used, full.dropped_series),
        (INSTANCES_MAX, full.memory.limit, 1)
    );
    assert_eq!(instances.series(at(89)).len(), 2, "instances without series are evicted first");
    assert!(instances.series(at(90)).is_empty());
    let empty = instances.status(at(91));
    assert_eq!((empty.instances, empty.memory.used), (0, 0));
}

#[test]
fn a_counter_that_a_push_omits_stays_and_a_gauge_does_not() {
    let mut instances = Instances::new(1 << 20);
    instances.admit(push(), &everything(), at(0)).unwrap();
    instances.store(ID, decoded(&[monotonic_sum("sent", 2), gauge("rate", &[])].concat()).unwrap());
    instances.store(ID, ClientSeries::default());
    let series = &instances.series(at(1))[0];
    assert_eq!(lines(series), ["kafka_client_sent_total [] 7"]);
    assert_eq!(series.client, ClientSeries::new(&client()).client);
}
