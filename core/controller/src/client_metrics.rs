//! Checks the configs of subscriptions to metrics of clients (KIP-714). Kafka's error codes differ from those of other
//! resources.

use std::collections::BTreeSet;

use quorate_metadata::configs::{
    ConfigError,
    client_metrics_keys::{self, INTERVAL, MATCH},
};
use quorate_protocol::errors::ErrorCode;
use quorate_telemetry::ClientMatcher;

use super::RequestError;

/// Checks a value, and returns its canonical text.
pub(super) fn read(name: &str, value: &str) -> Result<String, RequestError> {
    let invalid_request =
        |error: ConfigError| RequestError::new(ErrorCode::INVALID_REQUEST, error.to_string());
    let invalid_config = |message: String| RequestError::new(ErrorCode::INVALID_CONFIG, message);
    let key = client_metrics_keys::key(name).map_err(invalid_request)?;
    let value = key.read(value).map_err(|error| {
        let is_out_of_range = name == INTERVAL && value.trim().parse::<i32>().is_ok();
        if is_out_of_range { invalid_request(error) } else { error.into() }
    })?;
    if !key.is_list() || value.is_empty() {
        return Ok(value);
    }
    let mut seen = BTreeSet::new();
    let unique: Vec<&str> = value.split(',').map(str::trim).filter(|item| seen.insert(*item)).collect();
    if seen.contains("") {
        return Err(invalid_config(format!("'{name}' has an empty item: remove the surplus comma")));
    }
    let list = unique.join(",");
    if name == MATCH {
        ClientMatcher::parse(&list).map_err(invalid_config)?;
    }
    Ok(list)
}
