//! Orders the responses of AlterClientQuotas and DescribeClientQuotas as Kafka does, whose arrays are the entries of hash maps.
//! Programs compare them with what they have read before.

use quorate_protocol::{
    bodies::{StrBytes, alter_client_quotas_response, describe_client_quotas_response},
    java_hash::{of_string, sort_as_hash_map},
};

/// The buckets of a `HashMap` that is created without a size.
const DEFAULT_BUCKETS: usize = 16;

/// Orders the results of a request, and the parts of their entities.
pub fn sort_results(results: &mut [alter_client_quotas_response::EntryData]) {
    for result in &mut *results {
        sort_as_hash_map(&mut result.entity, 1, |part| of_string(&part.entity_type));
    }
    sort_as_hash_map(results, DEFAULT_BUCKETS, |result| {
        hash_of_entity(result.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))
    });
}

/// Orders entities and their values. Where two share a bucket, Kafka's order depends on the history of its process.
pub fn sort_descriptions(entries: &mut [describe_client_quotas_response::EntryData]) {
    for entry in &mut *entries {
        // The values have passed through a larger map before.
        for buckets_min in [DEFAULT_BUCKETS, 1] {
            sort_as_hash_map(&mut entry.values, buckets_min, |value| of_string(&value.key));
        }
    }
    sort_as_hash_map(entries, 1, |entry| {
        hash_of_entity(entry.entity.iter().map(|part| (&part.entity_type, &part.entity_name)))
    });
}

/// `ClientQuotaEntity.hashCode`.
fn hash_of_entity<'a>(parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>) -> i32 {
    let hashes =
        parts.map(|(entity_type, name)| of_string(entity_type) ^ name.as_deref().map_or(0, of_string));
    hashes.fold(31, i32::wrapping_add)
}
