use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use quorate_consensus::ids::{Epoch, LogIndex};
use uuid::Uuid;

use super::{
    ApplyResult, Image,
    adoption::{self, LogState, Reader, UnusableLog},
    generation::Generation,
    restore::first_image,
    testing::{CLUSTER, TestMetadata, switch::TARGET_LOG},
};

const ENTRY_BYTES_MAX: usize = 200;

fn at_barrier() -> (TestMetadata, Generation) {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.create("orders", &[&[1, 2, 3], &[2, 3, 1]], &[]);
    let generation = metadata.pass_barrier();
    (metadata, generation)
}

/// Returns the entries of a rehearsal, and those of the adoption.
fn copies(metadata: &TestMetadata, generation: &Generation) -> [Vec<Bytes>; 2] {
    let first = Arc::new(first_image(&metadata.image, generation).unwrap());
    [metadata.image.clone(), first]
        .map(|image| adoption::entries(generation, image, ENTRY_BYTES_MAX).collect())
}

fn read(generation: &Generation, parts: &[&[Bytes]]) -> LogState {
    let mut reader = Reader::new(&Generation { origin: None, ..generation.clone() }, TARGET_LOG);
    for (index, entry) in (1..).zip(parts.concat()) {
        reader.push(LogIndex(index), Epoch(3), &entry);
    }
    reader.state().clone()
}

#[test]
fn the_first_complete_copy_of_the_first_image_is_adopted() {
    let (metadata, generation) = at_barrier();
    let ([rehearsal, copy], opening) = (copies(&metadata, &generation), [Bytes::new()]);
    assert_eq!(read(&generation, &[&opening]), LogState::Empty);
    assert_eq!(read(&generation, &[&copy[..copy.len() - 1]]), LogState::Claimed);
    assert_eq!(read(&generation, &[&rehearsal, &copy[..2], &copy[3..]]), LogState::Rehearsed);
    let state = read(&generation, &[&rehearsal, &copy[..2], &opening, &copy, &copy]);
    let LogState::Adopted(image) = state else { panic!("{state:?}") };
    assert_eq!(image.index.0 - generation.base.index, (rehearsal.len() + 3 + copy.len()) as u64);
    assert_eq!((image.epoch.0 - generation.base.epoch, &image.controller), (3, &None));
    let shared = adoption::share(image.clone(), &metadata.image);
    assert!(shared == image && shared.topics.ptr_eq(&metadata.image.topics));
    assert_eq!(adoption::share(image.clone(), &Image::default()), image);
}

#[test]
fn a_copy_after_the_adoption_is_rejected() {
    let (mut metadata, generation) = at_barrier();
    let late = copies(&metadata, &generation).concat();
    metadata.adopt(&generation);
    for entry in late {
        assert!(matches!(metadata.entry(entry.to_vec()), ApplyResult::Rejected(_)));
    }
}

#[test]
fn entries_have_at_most_the_size_that_the_backend_accepts() {
    let (metadata, generation) = at_barrier();
    let cluster_configs = Arc::new([("large".to_owned(), "x".repeat(1_200_000))].into());
    let image = Arc::new(Image { cluster_configs, ..Image::clone(&metadata.image) });
    for max in [4096, 1 << 20] {
        assert!(adoption::entries(&generation, image.clone(), max).all(|entry| entry.len() <= max));
    }
}

#[test]
fn a_log_is_unusable_if_it_has_a_history_or_another_cluster_has_claimed_it() {
    let (metadata, generation) = at_barrier();
    let [_, copy] = copies(&metadata, &generation);
    let not_empty = LogState::Unusable(UnusableLog::NotEmpty);
    for entry in [metadata.log[1].1.clone().into(), Bytes::from_static(b"of another program")] {
        assert_eq!(read(&generation, &[&[entry], &copy]), not_empty);
    }
    let [leftover, history] = copies(&metadata, &Generation { id: Uuid::max(), ..generation.clone() });
    assert_eq!(read(&generation, &[&leftover, &history[..3]]), LogState::Empty);
    assert_eq!(read(&generation, &[&history, &copy]), not_empty);

    let other = Generation { cluster: Uuid::max(), ..generation.clone() };
    let [foreign, _] = copies(&metadata, &other);
    let contested = [&copy[..1], &foreign, &copy];
    assert_eq!(read(&other, &contested), LogState::Unusable(UnusableLog::OtherCluster(CLUSTER)));
    assert!(matches!(read(&generation, &contested), LogState::Adopted(_)), "the first claim holds");

    let hole = LogState::Unusable(UnusableLog::Hole { last: LogIndex(0), found: LogIndex(2) });
    assert_eq!(*Reader::new(&generation, TARGET_LOG).push(LogIndex(2), Epoch(1), b""), hole);
}

#[test]
fn a_snapshot_is_adopted_only_by_its_own_generation() {
    let (mut metadata, generation) = at_barrier();
    metadata.adopt(&generation);
    let read = |record| Reader::new(&record, TARGET_LOG).push_snapshot(Image::clone(&metadata.image)).clone();
    assert_eq!(read(generation.clone()), LogState::Adopted(metadata.image.clone()));
    assert_eq!(
        read(Generation { number: 3, ..generation.clone() }),
        LogState::Unusable(UnusableLog::NotEmpty)
    );
    let other = Generation { cluster: Uuid::max(), ..generation };
    assert_eq!(read(other), LogState::Unusable(UnusableLog::OtherCluster(CLUSTER)));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    #[test]
    fn late_entries_within_a_copy_never_change_the_adopted_state(
        late in prop::collection::vec(any::<[prop::sample::Index; 2]>(), 0..4),
    ) {
        let (metadata, generation) = at_barrier();
        let copies = copies(&metadata, &generation);
        let (all, mut mixed) = (copies.concat(), copies[1].clone());
        for [at, entry] in late {
            mixed.insert(at.index(mixed.len()), entry.get(&all).clone());
        }
        let LogState::Adopted(image) = read(&generation, &[&mixed, &copies[1]]) else { panic!("not adopted") };
        let first = first_image(&metadata.image, &generation).unwrap();
        prop_assert_eq!(&Image { index: image.index, epoch: image.epoch, chain: image.chain, ..first }, &*image);
    }
}
