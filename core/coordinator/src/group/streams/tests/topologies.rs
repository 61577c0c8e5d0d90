//! The numbers of partitions and tasks.

use super::*;
use crate::group::streams::configured::ConfiguredTopology;

/// The outcome for a topology and the existing topics, in the notation of `topologies.txt`.
fn outcome(description: &str, topics: &str) -> String {
    let request = join_request("a", topology(description));
    let Ok(heartbeat) = StreamsGroupHeartbeat::new(&request, 1, "", "".into()) else {
        return "invalid".to_owned();
    };
    let topics: BTreeMap<&str, &str> =
        topics.split_whitespace().map(|topic| topic.split_once('=').unwrap()).collect();
    let configured =
        ConfiguredTopology::with_topics(&heartbeat.topology.unwrap(), &|name| topics.get(name)?.parse().ok());
    let missing = configured.missing.iter().map(|topic| format!(" {}={}", topic.name, topic.partitions));
    let tasks =
        configured.subtopologies.iter().map(|(id, subtopology)| format!(" {id}={}", subtopology.tasks));
    let start = configured
        .problem
        .as_ref()
        .map_or("tasks".to_owned(), |status| format!("status {}", status.status_code));
    start + &missing.chain(tasks).collect::<String>()
}

#[test]
fn random_topologies_get_the_numbers_that_kafka_gives_them() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/group/streams/tests/topologies.txt");
    let cases = std::fs::read_to_string(path).unwrap();
    let cases: Vec<&str> = cases.lines().filter(|line| !line.starts_with('#')).collect();
    assert!(cases.len() >= 40);
    for case in cases {
        let [description, topics, expected] = case.split('|').collect::<Vec<_>>().try_into().unwrap();
        assert_eq!(outcome(description, topics), expected.trim(), "{case}");
    }
}

/// With a pass over all subtopologies for each link, this would not end within the timeout of a test.
#[test]
fn a_long_chain_of_repartitions_is_resolved() {
    let links = (1..15_000).map(|link| format!("; {link} from=r{} to=r{link}", link - 1));
    let outcome = outcome(&format!("0 in=input to=r0{}", links.collect::<String>()), "input=3");
    assert_eq!(outcome.matches("=3").count(), 14_999);
}
