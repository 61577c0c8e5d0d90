use std::sync::Arc;

use proptest::prelude::*;
use quorate_consensus::ids::{Epoch, LogIndex, NodeId};

use super::{
    Image,
    generation::{self, Generation},
    restore::{RestoreError, first_image, restored_image},
    switch::{Switch, SwitchMode},
    testing::TestMetadata,
};

fn recovery(image: &Image) -> Generation {
    Generation::after(image).unwrap().decide_after_loss(image, [NodeId(1)].into()).unwrap()
}

/// A switch at its barrier, in a cluster that has had a loss.
fn switch_after_loss() -> Switch {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    metadata.adopt(&recovery(&metadata.image));
    metadata.pass_barrier();
    metadata.image.switch.as_deref().unwrap().clone()
}

#[test]
fn a_recovery_is_beyond_a_switch_whose_barrier_was_lost() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    let mut survivor = TestMetadata::with_brokers(1, &[]);
    survivor.prepare_switch(SwitchMode::Normal);
    let lost = metadata.pass_barrier();
    let recovered = recovery(&survivor.image);
    assert!(recovered.base.index > lost.base.index + 1_000_000_000);
    assert!(recovered.base.epoch > lost.base.epoch + 1_000_000);
    assert!(recovered.rank() > Generation { number: 9, ..lost }.rank());
    assert_eq!(first_image(&metadata.image, &recovered), Err(RestoreError::NotOrigin(3)));
    survivor.adopt(&recovered);
    assert_eq!(survivor.image.switch, None);
}

#[test]
fn a_second_restore_of_an_image_of_the_oldest_version_skips_the_numbers_of_the_first() {
    let mut metadata = TestMetadata::of_initial_version(1, &[]);
    let topic = metadata.create("orders", &[&[1]], &[]);
    let (backup, first) = (metadata.image.clone(), recovery(&metadata.image));
    metadata.adopt(&first);
    let second = Generation::after(&metadata.image).unwrap().decide_after_loss(&backup, [].into()).unwrap();
    let again = first_image(&backup, &second).unwrap();
    let epoch = |image: &Image| image.topics[&topic].partition(0).unwrap().leader_epoch.0;
    for (earlier, later) in [(&*backup, &*metadata.image), (&*metadata.image, &again)] {
        assert!(epoch(later) > epoch(earlier) + 1_000_000);
        assert!(later.next_producer_id > earlier.next_producer_id + 1_000_000_000);
    }
}

#[test]
fn a_switch_inherits_the_latest_loss() {
    let later = switch_after_loss().target;
    assert!(!later.follows_loss());
    assert_eq!(later.loss.unwrap().survivors, [NodeId(1)].into());
}

#[test]
fn generations_without_a_record_count_as_losses_and_numbers_do_not_wrap() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    metadata.image = Arc::new(restored_image(&metadata.image, 2, (LogIndex(0), Epoch(0))).unwrap());
    assert_eq!((generation::losses(&metadata.image), recovery(&metadata.image).losses), (1, 2));
    for number in [2, 1 << 31, u64::MAX] {
        assert_eq!(Generation { number, ..Generation::default() }.decide(&metadata.image), None);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn damaged_records_are_rejected_or_read_back_equal(at in any::<prop::sample::Index>(), flip in 1u8..) {
        let switch = switch_after_loss();
        let mut bytes = switch.encode();
        prop_assert_eq!(Switch::decode(&bytes), Ok(switch));
        *at.get_mut(&mut bytes) ^= flip;
        for switch in [&bytes, &bytes[..at.index(bytes.len())]].into_iter().flat_map(Switch::decode) {
            prop_assert_eq!(Generation::decode(&switch.target.encode()), Ok(switch.target));
        }
    }
}
