//! Clients get the same results from both tiers as from an untiered topic.

use std::{fs, ops::Range, time::Duration};

use quorate_tests::{
    clients::{Client, kafka_tool, random_seeks, transact},
    cluster::{Cluster, http_get, run, wait_for},
    migration::Side,
    s3::S3Server,
    share::ShareGroup,
};

use super::steps::*;

const TOPICS: [&str; 2] = ["tiered", "local"];

fn start_with_topics(server: &S3Server) -> Cluster {
    let cluster = start(&server.properties());
    client(&cluster, &format!("topic create tiered {TIERED}"));
    client(&cluster, "topic create local");
    cluster
}

/// The keys of the segments' objects with this suffix, in the order of their offsets.
fn segment_keys(server: &S3Server, suffix: &str) -> Vec<String> {
    server.objects().into_keys().filter(|key| key.ends_with(suffix)).collect()
}

#[test]
fn every_client_reads_and_seeks_across_the_tiers() {
    let server = S3Server::start();
    let mut cluster = start_with_topics(&server);
    TOPICS.into_iter().for_each(|topic| fill(&cluster, topic, 0..280));
    wait_until_remote(&mut cluster, "tiered");
    let bootstrap = cluster.bootstrap();
    let expected = Client::Go.consume(&bootstrap, "local", 0, 280);
    for client in [Client::Java, Client::Python, Client::Go, Client::Kcat] {
        assert!(client.consume(&bootstrap, "tiered", 0, 280) == expected, "{client:?}");
    }
    let seeks = random_seeks(&bootstrap, "tiered", 1, 280);
    for (library, steps) in &seeks {
        for step in steps.lines().map(|line| Vec::from_iter(line.split(' '))) {
            let (from, last): (i64, i64) = (step[1].parse().unwrap(), step[2][..9].parse().unwrap());
            assert!((from..from + 40).contains(&last) && step[2] == value(last), "{library}: {from}, {last}");
        }
        assert!(*steps == seeks[0].1 && !steps.is_empty(), "{library}");
    }

    let file = cluster.directory().join(format!("{:020}.log", 0));
    fs::write(&file, server.get(&segment_keys(&server, ".log")[0])).unwrap();
    let arguments = ["--deep-iteration", "--files", file.to_str().unwrap()];
    let dump = kafka_tool("org.apache.kafka.tools.DumpLogSegments", &arguments, "");
    assert!(
        dump.ok && dump.stdout.contains("| offset: 39 ") && !dump.stdout.contains("isvalid: false"),
        "{dump:?}"
    );
}

#[test]
fn consumers_and_share_groups_skip_a_transaction_that_a_later_segment_aborts() {
    let server = S3Server::start();
    let mut cluster = start_with_topics(&server);
    transact(&cluster, "job", "tiered", &["committed", "commit", "aborted", "abort", "aborted-later"]);
    fill(&cluster, "tiered", 0..200);
    // No record above the last stable offset is uploaded.
    assert_eq!(offset(&cluster, "tiered", LATEST_TIERED), -1);
    transact(&cluster, "job", "tiered", &["last", "commit"]);
    fill(&cluster, "tiered", 200..320);
    assert!(wait_until_remote(&mut cluster, "tiered") > 210);

    let values = |numbers: Range<i64>| numbers.map(value).collect::<Vec<_>>();
    let committed =
        [vec!["committed".to_owned()], values(0..200), vec!["last".to_owned()], values(200..320)].concat();
    assert!(Side::of(&cluster).read("tiered", "%s") == committed);
    let lines = |arguments: &str| Vec::from_iter(client(&cluster, arguments).lines().map(str::to_owned));
    assert!(lines("consume tiered --isolation read_committed") == committed);
    assert_eq!(lines("consume tiered --max 3"), ["committed", "aborted", "aborted-later"]);

    let bootstrap = cluster.bootstrap();
    let group = ShareGroup {
        bootstrap: &bootstrap,
        topic: "tiered",
        name: "workers",
        directory: cluster.directory(),
    };
    group.configure(&[("share.isolation.level", "read_committed"), ("share.auto.offset.reset", "earliest")]);
    let mut shared = lines(&format!("consume tiered --share workers --follow --max {}", committed.len()));
    let mut expected = committed;
    shared.sort();
    expected.sort();
    assert!(shared == expected);
    group.wait_until_drained();
}

#[test]
fn searches_by_time_and_deletions_of_records_have_the_results_of_an_untiered_topic() {
    let server = S3Server::start();
    let mut cluster = start_with_topics(&server);
    let mut epochs = Vec::new();
    for numbers in [0..120, 120..240, 240..360] {
        TOPICS.into_iter().for_each(|topic| fill(&cluster, topic, numbers.clone()));
        epochs.push(list_offset(&cluster, "tiered", timestamp(numbers.end - 1)).leader_epoch);
        let leader = leader(&mut cluster, "tiered");
        cluster.node(leader).terminate();
        cluster.node(leader).start();
        cluster.wait_ready();
    }
    let end = wait_until_remote(&mut cluster, "tiered");
    assert!(epochs[0] < epochs[1] && epochs[1] < epochs[2], "{epochs:?}");
    for start in [0, 7, 130, end + 1] {
        TOPICS.into_iter().for_each(|topic| delete_records(&mut cluster, topic, start));
        let times = [0, 7, 39, 40, 119, 120, 200, end - 1, end, 359].map(timestamp);
        for time in times.into_iter().flat_map(|time| [time, time + 1]).chain([0, EARLIEST, LATEST, -3]) {
            let [tiered, local] = TOPICS.map(|topic| list_offset(&cluster, topic, time));
            assert_eq!(
                (tiered.offset, tiered.timestamp),
                (local.offset, local.timestamp),
                "{time} from {start}"
            );
            if let Some(epoch) =
                usize::try_from(tiered.offset).ok().and_then(|offset| epochs.get(offset / 120))
            {
                assert_eq!(tiered.leader_epoch, *epoch, "{time} from {start}");
            }
        }
        assert_records(&cluster, "tiered", start..360);
    }
    wait_for("the deletion of the objects", TIMEOUT, || {
        segment_keys(&server, ".log").is_empty().then_some(())
    });
    cluster.ids().into_iter().for_each(|id| cluster.node(id).kill());
    cluster.ids().into_iter().for_each(|id| cluster.node(id).start());
    cluster.wait_ready();
    assert_records(&cluster, "tiered", end + 1..360);
}

#[test]
fn a_damaged_or_missing_object_stops_a_consumer_before_its_records() {
    let server = S3Server::start();
    let mut cluster = start_with_topics(&server);
    // More than six segments, however the producer divides its batches.
    fill(&cluster, "tiered", 0..640);
    wait_until_remote(&mut cluster, "tiered");
    type Damage = fn(Vec<u8>) -> Option<Vec<u8>>;
    let flip: Damage = |mut bytes| {
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        Some(bytes)
    };
    let cut: Damage = |bytes| Some(bytes[..bytes.len() - 1].to_vec());
    let damages = [(".log", flip), (".log", cut), (".log", |_| None), (".meta", flip), (".meta", |_| None)];
    let mut intact = Vec::new();
    for (index, (suffix, _)) in damages.iter().enumerate() {
        let key = segment_keys(&server, suffix).remove(index + 1);
        intact.push((server.get(&key), key));
    }
    for ((bytes, key), (_, damage)) in intact.iter().zip(damages) {
        damage(bytes.clone()).map_or_else(|| server.delete(key), |damaged| server.put(key, &damaged));
    }
    for (bytes, key) in &intact {
        let base: i64 = key.rsplit('/').next().unwrap().split('.').next().unwrap().parse().unwrap();
        // After OFFSET_OUT_OF_RANGE, this consumer would reset its offset and exit.
        let mut kcat = cluster.client(Client::Kcat);
        kcat.args(["-C", "-q", "-e", "-u", "-b", &cluster.bootstrap(), "-t", "tiered", "-f", "%o\\n"]);
        let read = run(kcat.args(["-o", &(base - 1).to_string()]), "", Duration::from_secs(8));
        // The batches in the first half of the segment may be intact.
        let offsets: Vec<i64> = read.stdout.lines().map(|line| line.parse().unwrap()).collect();
        let has_stopped = (base..=base + 52).any(|end| offsets.iter().copied().eq(base - 1..end));
        assert!(!read.ok && has_stopped, "{key}: {read:?}\n{}", cluster.logs());
        assert!(cluster.logs().contains(key), "{key}:\n{}", cluster.logs());
        server.put(key, bytes);
    }
    assert_records(&cluster, "tiered", 0..640);
}

#[test]
fn a_hundred_cold_readers_stay_within_the_limit_of_the_cache() {
    const CACHE_BYTES: f64 = (32 << 20) as f64;
    const READER_RECORDS: i64 = 150;
    let server = S3Server::start();
    let mut cluster = start(&format!("{}quorate.tiered.cache.bytes={CACHE_BYTES}\n", server.properties()));
    client(&cluster, &format!("topic create large {TIERED} --config segment.bytes=20000000"));
    (0..8).for_each(|part| fill_in_bulk(&cluster, "large", part * 2100..(part + 1) * 2100));
    assert!(wait_until_remote(&mut cluster, "large") > 100 * READER_RECORDS);
    let (bootstrap, leader) = (cluster.bootstrap(), leader(&mut cluster, "large"));
    let (port, status) =
        (cluster.node(leader).http_port(), format!("/proc/{}/status", cluster.node(leader).pid()));
    let number = |text: String, name: &str| -> f64 {
        let line = text.lines().find_map(|line| line.strip_prefix(name)).expect(name);
        line.split_whitespace().next().unwrap().parse().unwrap()
    };
    let memory = || 1024.0 * number(fs::read_to_string(&status).unwrap(), "RssAnon:");
    let read = |first: i64| {
        let mut kcat = Client::Kcat.command();
        kcat.args(["-C", "-q", "-b", &bootstrap, "-t", "large", "-p", "0", "-o", &first.to_string()]);
        kcat.args(["-c", &READER_RECORDS.to_string(), "-X", "queued.max.messages.kbytes=1000"]);
        let expected: String = (first..first + READER_RECORDS).map(|number| value(number) + "\n").collect();
        let out = run(&mut kcat, "", 2 * TIMEOUT);
        assert!(out.stdout == expected, "from {first}: {} bytes, {}", out.stdout.len(), out.stderr);
    };
    let (before, mut cached, mut resident) = (memory(), 0.0_f64, 0.0_f64);
    std::thread::scope(|threads| {
        let readers =
            Vec::from_iter((0..100).map(|reader| threads.spawn(move || read(reader * READER_RECORDS))));
        while !readers.iter().all(|reader| reader.is_finished()) {
            if let Ok((_, metrics)) = http_get(port, "/metrics") {
                cached = cached.max(number(metrics, "quorate_tiered_cache_used_bytes "));
            }
            resident = resident.max(memory());
            std::thread::sleep(Duration::from_millis(50));
        }
    });
    println!("cache {cached}, memory from {before} to {resident}");
    assert!(cached > 0.0 && cached <= CACHE_BYTES, "{cached}");
    // Each reader may also have a response of 1 MiB in flight.
    assert!(resident - before < 2.0 * CACHE_BYTES + 105e6, "from {before} to {resident}");
}
