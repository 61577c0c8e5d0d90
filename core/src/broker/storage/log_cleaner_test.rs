use std::time::Duration;

use crate::{broker::cluster_test::SimulatedCluster, metadata::configs::resource_type::BROKER};

#[tokio::test(start_paused = true)]
async fn a_shorter_backoff_ends_the_current_one() {
    let cluster = SimulatedCluster::with_orders().await;
    let since_last_run = || cluster.broker(1).log_cleaner.status(cluster.clock.now()).since_last_run;
    cluster.set_config((BROKER, ""), "log.cleaner.backoff.ms", "3600000").await;
    cluster.clock.sleep(Duration::from_secs(100)).await;
    assert!(since_last_run() >= Duration::from_secs(100));
    cluster.set_config((BROKER, ""), "log.cleaner.backoff.ms", "1000").await;
    cluster.eventually("the cleaner checks the logs", || since_last_run() < Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn the_number_of_threads_follows_its_config() {
    let cluster = SimulatedCluster::with_orders().await;
    for count in [2, 1, 2] {
        cluster.set_config((BROKER, ""), "log.cleaner.threads", &count.to_string()).await;
        let threads = || cluster.broker(1).log_cleaner.state.lock().threads.len();
        cluster.eventually("the threads start or end", || threads() == count).await;
    }
}
