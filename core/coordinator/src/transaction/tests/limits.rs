//! Floods that are too long for a script.

use std::time::Duration;

use quorate_metadata::generation::Generation;
use quorate_protocol::errors::ErrorCode;

use super::{
    driver::{Driver, Event},
    script::request,
};
use crate::transaction::request::Request;

fn error_of(driver: &mut Driver, line: &str) -> Option<ErrorCode> {
    driver.events.clear();
    driver.send(request(line));
    driver
        .events
        .drain(..)
        .find_map(|event| if let Event::Response(_, response) = event { response.err() } else { None })
}

#[test]
fn a_request_above_the_limit_is_not_held() {
    let mut driver = Driver::default();
    for line in ["init", "abort 1/0"].into_iter().chain(["add 1/1 a-0"; 256]) {
        assert_eq!(error_of(&mut driver, line), None);
    }
    assert_eq!(error_of(&mut driver, "add 1/1 a-0"), Some(ErrorCode::CONCURRENT_TRANSACTIONS));
    driver.acknowledge_markers();
    assert_eq!(driver.waiting, []);
}

#[test]
fn transactions_can_end_above_the_limit_of_partitions() {
    let mut driver = Driver::default();
    driver.store("t", 0);
    driver.store("u", 0);
    let Request::AddPartitions(mut add) = request("add 1/0") else { unreachable!() };
    // Long names reach the limit in less time than many partitions.
    add.partitions.extend((0..1100).map(|topic| (format!("{topic:04}").repeat(8000).into(), 0)));
    driver.send(Request::AddPartitions(add));
    assert_eq!(error_of(&mut driver, "add 2/0 a-0 id=u"), Some(ErrorCode::CONCURRENT_TRANSACTIONS));
    assert_eq!(error_of(&mut driver, "abort 1/0"), None);
    driver.acknowledge_markers();
    assert_eq!(error_of(&mut driver, "add 2/0 a-0 id=u"), None);
}

#[test]
fn a_producer_of_a_source_does_not_continue_under_a_new_id() {
    let errors = ["init 5/1", "init 100/1", "init 0/0", "init"].map(|line| {
        let mut driver = Driver::default();
        std::sync::Arc::make_mut(&mut driver.image.mirrors).producer_id_min = 100;
        error_of(&mut driver, line)
    });
    assert_eq!(errors, [Some(ErrorCode::PRODUCER_FENCED), None, None, None]);
}

#[test]
fn a_producer_id_from_before_a_loss_is_replaced_once() {
    let mut driver = Driver::default();
    assert_eq!(error_of(&mut driver, "init"), None);
    driver.image.generation = Some(Generation { losses: 1, ..Generation::default() }.into());
    driver.image.next_producer_id = 2 + (1 << 40);
    let errors = ["add 1/0 a-0", "commit 1/0"].map(|line| error_of(&mut driver, line));
    assert_eq!(errors, [None, None], "a running producer continues");
    driver.acknowledge_markers();
    let errors = ["init", "init", "add 2/1 a-0", "commit 1/1"].map(|line| error_of(&mut driver, line));
    assert_eq!(errors, [None, None, None, Some(ErrorCode::PRODUCER_FENCED)]);
}

#[test]
fn an_id_must_fit_into_a_key() {
    let errors = [32_767, 32_768]
        .map(|bytes| error_of(&mut Driver::default(), &format!("init id={}", "x".repeat(bytes))));
    assert_eq!(errors, [None, Some(ErrorCode::INVALID_REQUEST)]);
}

#[test]
fn many_ids_expire_in_steps() {
    let mut driver = Driver::default();
    for id in 0..2500 {
        driver.store(&id.to_string(), 0);
    }
    driver.events.clear();
    driver.pass(Duration::from_hours(7 * 24));
    let batches = driver
        .events
        .iter()
        .map(|event| if let Event::Appended(records) = event { records.len() } else { 0 });
    assert_eq!(Vec::from_iter(batches), [1000, 1000, 500]);
    driver.check_replay();
}
