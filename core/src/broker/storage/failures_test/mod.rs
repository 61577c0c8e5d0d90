//! Tests of clusters whose nodes have damaged or lost data.

mod damage_test;
mod lost_records_test;
mod missing_data_test;
mod read_errors_test;
mod repair_test;
