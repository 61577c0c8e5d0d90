//! A client that changes the metadata: it repeatedly sets a topic config.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{
    bodies::{self, IncrementalAlterConfigsRequest, incremental_alter_configs_request},
    client::Client,
};

/// The topic with the config.
pub(crate) const TOPIC: &str = "probed";
/// The timeout of a request to one broker, after which the next one is tried.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(400);
/// The time without a successful change after which the measurement fails.
pub(crate) const CLUSTER_TIMEOUT: Duration = Duration::from_secs(60);

/// Between the changes that measure a pause.
const CHANGE_INTERVAL: Duration = Duration::from_millis(5);

const TOPIC_RESOURCE: i8 = 2;

fn change(value: u64) -> IncrementalAlterConfigsRequest {
    let config = incremental_alter_configs_request::AlterableConfig::default()
        .with_name(bodies::text("retention.ms"))
        .with_config_operation(0)
        .with_value(Some(bodies::text((1_000_000_000 + value).to_string())));
    let resource = incremental_alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(bodies::text(TOPIC))
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

async fn changed(client: &Client, value: u64, timeout: Duration) -> bool {
    let response = client.call(&change(value), timeout).await;
    response.is_ok_and(|response| response.responses.iter().all(|resource| resource.error_code == 0))
}

/// Sends a change to the brokers in turn until one succeeds. Returns the time in ms.
pub(crate) async fn next_change(brokers: &[String]) -> f64 {
    let runtime = Runtime::real();
    let begun = Instant::now();
    for (attempt, broker) in brokers.iter().cycle().enumerate() {
        if begun.elapsed() > CLUSTER_TIMEOUT {
            return f64::INFINITY;
        }
        if let Ok(client) = Client::connect(&runtime, broker, "prober", ATTEMPT_TIMEOUT).await
            && changed(&client, attempt as u64, ATTEMPT_TIMEOUT).await
        {
            return begun.elapsed().as_secs_f64() * 1e3;
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    f64::INFINITY
}

/// Sends changes to one broker until `stop` is set, with values from `first_value` on. Returns the longest time without a
/// successful change, and the number of failed ones.
pub(crate) async fn longest_pause(broker: &str, first_value: u64, stop: &AtomicBool) -> (Duration, u64) {
    let runtime = Runtime::real();
    let (mut changed_at, mut longest, mut failed) = (Instant::now(), Duration::ZERO, 0);
    let client = Client::connect(&runtime, broker, "prober", CLUSTER_TIMEOUT).await.expect("a connection");
    for value in (first_value..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let has_changed = changed(&client, value, CLUSTER_TIMEOUT).await;
        longest = longest.max(changed_at.elapsed());
        if has_changed {
            changed_at = Instant::now();
        } else {
            failed += 1;
        }
        tokio::time::sleep(CHANGE_INTERVAL).await;
    }
    (longest, failed)
}

/// Measures changes per second with concurrent clients of one broker, each with one request in flight.
pub(crate) async fn rate(broker: &str, clients: u64, seconds: u64) -> f64 {
    let until = Instant::now() + Duration::from_secs(seconds);
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..clients {
        let broker = broker.to_owned();
        tasks.spawn(async move {
            let runtime = Runtime::real();
            let client =
                Client::connect(&runtime, &broker, "prober", CLUSTER_TIMEOUT).await.expect("a connection");
            let mut done = 0_u64;
            while Instant::now() < until {
                done += u64::from(changed(&client, number + done * clients, CLUSTER_TIMEOUT).await);
            }
            done
        });
    }
    tasks.join_all().await.iter().sum::<u64>() as f64 / seconds as f64
}
