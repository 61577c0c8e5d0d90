use super::*;
use crate::{
    ids::NodeId,
    metadata::{report::Holdings, testing::TestMetadata},
    runtime::Rng,
};

fn image() -> Arc<Image> {
    TestMetadata::with_brokers(3, &[]).image
}

fn recovery(id: u128) -> Generation {
    let (id, backend) = (Uuid::from_u128(id), "next".to_owned());
    let next = Generation { id, backend, ..Generation::after(&image()).unwrap() };
    next.decide_after_loss(&image(), [NodeId(1)].into()).unwrap()
}

fn restore(id: u128) -> Generation {
    let mut record = recovery(id);
    record.loss.as_mut().unwrap().is_from_backup = true;
    record
}

/// A voter of the lost generation without a controller.
fn voter(node: i32) -> Description {
    let voters = (1..=3).map(|node| (node, String::new())).collect();
    let report = NodeReport::of(NodeId(node), &image());
    Description::new(
        NodeReport { stage: Stage::Running, is_controller: true, voters, ..report },
        Holdings::default(),
    )
}

fn changed(mut node: Description, change: impl FnOnce(&mut NodeReport)) -> Description {
    change(&mut node.report);
    node
}

fn in_generation(node: i32, record: Generation) -> Description {
    changed(voter(node), |report| (report.number, report.generation) = (record.number, Some(record)))
}

fn served(record: Generation) -> Generation {
    Generation { log_id: Some(image().log_id), ..record }
}

fn is_abandoned(own: &Generation, nodes: &[Description]) -> bool {
    matches!(judge(own, nodes, None), Verdict::Abandon(_))
}

#[test]
fn a_recovery_is_abandoned_if_the_old_log_runs_or_could_run_or_is_newer() {
    assert_eq!(judge(&recovery(1), &[voter(2)], None), Verdict::Start);
    let active = [changed(voter(2), |report| report.controller = Some(2))];
    let follower = [changed(voter(2), |report| report.controller = Some(3))];
    assert!(matches!(judge(&recovery(1), &follower, None), Verdict::Wait(_)));
    let newer = [changed(voter(2), |report| report.index += 1)];
    let majority = [voter(2), voter(3)];
    for nodes in [&active[..], &newer, &majority] {
        assert!(is_abandoned(&recovery(1), nodes));
    }
    assert!(is_abandoned(&restore(1), &active));
    assert!(!is_abandoned(&restore(1), &newer) && !is_abandoned(&restore(1), &majority));
    let mut emptied = voter(3);
    emptied.holdings.lacks_votes = true;
    assert_eq!(judge(&recovery(1), &[voter(2), emptied], None), Verdict::Start);
    let foreign = changed(voter(2), |report| (report.cluster, report.controller) = (vec![0xEE; 16], Some(2)));
    assert_eq!(judge(&recovery(1), &[foreign], None), Verdict::Start);
}

#[test]
fn of_two_rivals_one_is_abandoned_and_the_other_waits_for_that() {
    assert!(is_abandoned(&recovery(1), &[in_generation(2, recovery(2))]));
    assert!(matches!(judge(&recovery(2), &[in_generation(1, recovery(1))], None), Verdict::Wait(_)));
    assert!(is_abandoned(&recovery(2), &[in_generation(1, served(recovery(1)))]));
    let starting = changed(voter(1), |report| report.stage = Stage::Discovering);
    assert!(matches!(judge(&recovery(2), &[starting], None), Verdict::Wait(_)));
}

#[test]
fn a_generation_that_has_served_or_is_claimed_is_not_abandoned() {
    let active = changed(voter(2), |report| report.controller = Some(2));
    let nodes = [active, in_generation(3, served(recovery(1)))];
    assert_eq!(judge(&recovery(1), &nodes, None), Verdict::Start);
    let claimed = Registered { started: Some(recovery(1)), ..Registered::default() };
    assert_eq!(judge(&recovery(1), &nodes[..1], Some(&claimed)), Verdict::Start);
}

#[test]
fn the_registry_decides_between_the_generations_on_its_backend() {
    let registered = Registered { prepared: Some(recovery(1)), ..Registered::default() };
    let verdict = |own, nodes: &[Description]| judge(&recovery(own), nodes, Some(&registered));
    assert_eq!(verdict(1, &[]), Verdict::Start);
    assert!(matches!(verdict(1, &[in_generation(2, recovery(2))]), Verdict::Wait(_)));
    assert!(matches!(verdict(2, &[]), Verdict::Abandon(_)));
}

#[test]
fn the_file_is_read_as_it_was_written_and_every_change_is_detected() {
    let rng = Rng::seeded(1);
    for origin in [None, Some(image())] {
        let bytes =
            Prepared { record: Arc::new(recovery(1)), origin: origin.clone(), created_ms: 7 }.encode();
        let read = Prepared::decode(&bytes).unwrap();
        assert_eq!((&*read.record, read.origin, read.created_ms), (&recovery(1), origin, 7));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << rng.below(8);
            assert!(Prepared::decode(&flipped).is_none() && Prepared::decode(&bytes[..at]).is_none());
        }
    }
}
