//! Golden scenarios of the transaction coordinator, its limits, and random histories.

mod driver;
mod limits;
mod random;
mod script;

#[test]
fn transactions_behave_as_in_the_scenarios() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/src/transaction/tests");
    quorate_metadata::testing::script::check(directory, script::Script::default, script::Script::step);
}
