//! Decodes the gauges and cumulative sums of OpenTelemetry's `MetricsData`, the payload of PushTelemetry.

use quorate_protocol::{
    compression::{Codec, CompressionError, Decompressor},
    errors::ErrorCode,
};

use super::{
    ClientAttributes, ClientSeries, ClientSubscription,
    protobuf::{InvalidMessage, Value, for_each_at, for_each_field, string_at},
    series::ATTRIBUTES_MAX,
};

// Field numbers of opentelemetry/proto/metrics/v1/metrics.proto, and paths of them.
const RESOURCE_METRICS: &[u64] = &[1];
const RESOURCE_ATTRIBUTES: &[u64] = &[1, 1];
const SCOPE_METRICS: &[u64] = &[2, 2];
const METRIC_NAME: &[u64] = &[1];
const METRIC_GAUGE: u64 = 5;
const METRIC_SUM: u64 = 7;
const METRIC_HISTOGRAM: u64 = 9;
const METRIC_SUMMARY: u64 = 11;
const DATA_POINTS: &[u64] = &[1];
const SUM_TEMPORALITY: u64 = 2;
const SUM_IS_MONOTONIC: u64 = 3;
const POINT_AS_DOUBLE: u64 = 4;
const POINT_AS_INT: u64 = 6;
const POINT_ATTRIBUTES: &[u64] = &[7];
const ATTRIBUTE_KEY: &[u64] = &[1];
const ATTRIBUTE_VALUE: &[u64] = &[2];
const VALUE_STRING: u64 = 1;
const VALUE_BOOL: u64 = 2;
const VALUE_INT: u64 = 3;

const TEMPORALITY_DELTA: u64 = 1;

/// Decodes the subscribed metrics of a push.
///
/// # Errors
/// TELEMETRY_TOO_LARGE if they decompress to more than `bytes_max`; INVALID_RECORD if they are invalid.
pub fn decode(
    codec: Codec,
    payload: &[u8],
    bytes_max: usize,
    client: &ClientAttributes<'_>,
    subscription: &ClientSubscription,
) -> Result<ClientSeries, ErrorCode> {
    let mut data = Vec::new();
    let decompressor = Decompressor::new(codec, payload, bytes_max as u64);
    decompressor.and_then(|mut reader| reader.read_to_end(&mut data)).map_err(|error| match error {
        CompressionError::TooLarge(_) => ErrorCode::TELEMETRY_TOO_LARGE,
        CompressionError::Corrupt(_) => ErrorCode::INVALID_RECORD,
    })?;
    let mut decoder = Decoder { subscription, series: ClientSeries::new(client), resource: Vec::new() };
    let decoded = for_each_at(&data, RESOURCE_METRICS, &mut |resource| decoder.resource_metrics(resource));
    decoded.map(|()| decoder.series).map_err(|InvalidMessage| ErrorCode::INVALID_RECORD)
}

struct Decoder<'a> {
    subscription: &'a ClientSubscription,
    series: ClientSeries,
    /// The attributes of the current resource, such as a consumer's group.
    resource: Vec<(&'a str, String)>,
}

impl<'a> Decoder<'a> {
    fn resource_metrics(&mut self, message: &'a [u8]) -> Result<(), InvalidMessage> {
        self.resource = attributes(message, RESOURCE_ATTRIBUTES)?;
        for_each_at(message, SCOPE_METRICS, &mut |metric| self.metric(metric))
    }

    fn metric(&mut self, metric: &[u8]) -> Result<(), InvalidMessage> {
        let name = string_at(metric, METRIC_NAME)?;
        if !self.subscription.contains(name) {
            return Ok(());
        }
        for_each_field(metric, |number, value| match (number, value) {
            (METRIC_GAUGE, Value::Bytes(gauge)) => self.points(name, false, gauge),
            (METRIC_SUM, Value::Bytes(sum)) => self.sum(name, sum),
            (METRIC_HISTOGRAM..=METRIC_SUMMARY, Value::Bytes(other)) => self.drop_points(other),
            _ => Ok(()),
        })
    }

    fn sum(&mut self, name: &str, sum: &[u8]) -> Result<(), InvalidMessage> {
        let (mut is_delta, mut is_monotonic) = (false, false);
        for_each_field(sum, |number, value| {
            match (number, value) {
                (SUM_TEMPORALITY, Value::Varint(temporality)) => is_delta = temporality == TEMPORALITY_DELTA,
                (SUM_IS_MONOTONIC, Value::Varint(flag)) => is_monotonic = flag != 0,
                _ => {}
            }
            Ok(())
        })?;
        if is_delta { self.drop_points(sum) } else { self.points(name, is_monotonic, sum) }
    }

    fn points(&mut self, name: &str, is_counter: bool, data: &[u8]) -> Result<(), InvalidMessage> {
        for_each_at(data, DATA_POINTS, &mut |point| {
            // Java's clients send NaN for an average without samples.
            if let Some(value) = point_value(point)?.filter(|value| value.is_finite()) {
                let own = attributes(point, POINT_ATTRIBUTES)?;
                let all = self.resource.iter().chain(&own).map(|(key, value)| (*key, value.as_str()));
                self.series.add(name, is_counter, all, value);
            }
            Ok(())
        })
    }

    fn drop_points(&mut self, data: &[u8]) -> Result<(), InvalidMessage> {
        for_each_at(data, DATA_POINTS, &mut |_| {
            self.series.dropped += 1;
            Ok(())
        })
    }
}

fn point_value(point: &[u8]) -> Result<Option<f64>, InvalidMessage> {
    let mut found = None;
    for_each_field(point, |number, value| {
        match (number, value) {
            (POINT_AS_DOUBLE, Value::Fixed64(bytes)) => found = Some(f64::from_le_bytes(bytes)),
            (POINT_AS_INT, Value::Fixed64(bytes)) => found = Some(i64::from_le_bytes(bytes) as f64),
            _ => {}
        }
        Ok(())
    })?;
    Ok(found)
}

/// The attributes at `path`: up to one more than a series may have, so that an excess is detected.
fn attributes<'a>(message: &'a [u8], path: &[u64]) -> Result<Vec<(&'a str, String)>, InvalidMessage> {
    let mut found = Vec::new();
    for_each_at(message, path, &mut |attribute| {
        if found.len() <= ATTRIBUTES_MAX {
            found.push((string_at(attribute, ATTRIBUTE_KEY)?, attribute_value(attribute)?));
        }
        Ok(())
    })?;
    Ok(found)
}

/// The text of a string, a boolean or an integer; empty for other types.
fn attribute_value(attribute: &[u8]) -> Result<String, InvalidMessage> {
    let mut text = String::new();
    for_each_at(attribute, ATTRIBUTE_VALUE, &mut |any_value| {
        for_each_field(any_value, |number, value| {
            text = match (number, value) {
                (VALUE_STRING, Value::Bytes(bytes)) => String::from_utf8_lossy(bytes).into_owned(),
                (VALUE_BOOL, Value::Varint(flag)) => (flag != 0).to_string(),
                (VALUE_INT, Value::Varint(integer)) => integer.cast_signed().to_string(),
                _ => String::new(),
            };
            Ok(())
        })
    })?;
    Ok(text)
}
