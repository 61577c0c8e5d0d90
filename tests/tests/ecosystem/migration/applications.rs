//! Moves applications with exactly-once processing, whose state is in topics or in a checkpoint with offsets.

use std::{process::Command, thread, time::Duration};

use quorate_tests::{clients::script, kafka::Release, migration::Side};

use super::{catch_up, start_kafka, start_target};
use crate::{
    applications::{
        java,
        pipeline::{Pipeline, Source},
    },
    brokers::Brokers,
};

/// `stop` ends the input and the application before each move.
fn move_in_and_back(application: &str, program: &mut Command, stop: fn(&mut Pipeline<'_>)) {
    let kafka = start_kafka(Release::V4_4, 1, "");
    let (cluster, target) = start_target(3, &Side::open(kafka.bootstrap()));
    let mut pipeline = Pipeline::on(Brokers::Kafka(kafka), application, Source::Topic);
    pipeline.start("instance", program);
    pipeline.await_progress("on Kafka");
    catch_up(&target);
    let mut other = Brokers::Quorate(cluster);
    for command in ["migrate source --yes", "mirror return source --yes"] {
        pipeline.await_progress("before the move");
        stop(&mut pipeline);
        print!("{}", target.quorate(command));
        other = pipeline.move_to(other);
        pipeline.start("instance", program);
    }
    pipeline.finish();
}

/// The kill leaves a lag, an open transaction, and a store that is restored from its changelog.
#[test]
fn streams_moves_in_and_back_with_exact_counts() {
    move_in_and_back("streams", &mut java("streams", "Count"), |pipeline| {
        pipeline.kill("instance");
        pipeline.close_input();
    });
}

#[test]
fn a_streams_group_moves_in_and_back_with_exact_counts() {
    move_in_and_back(
        "streams-group",
        java("streams", "Count").env("GROUP_PROTOCOL", "streams"),
        |pipeline| {
            pipeline.kill("instance");
            pipeline.close_input();
        },
    );
}

/// A checkpoint with an unfinished transaction can be restored only on the cluster that coordinates it.
#[test]
fn flink_moves_in_and_back_from_its_checkpoint() {
    move_in_and_back("flink", java("flink", "Count").arg(script("applications/flink")), |pipeline| {
        pipeline.close_input();
        pipeline.await_last_round();
        // Several checkpoints without output.
        thread::sleep(Duration::from_secs(4));
        pipeline.kill("instance");
    });
}
