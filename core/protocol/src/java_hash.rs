//! Java's hash codes, which decide the partitions of coordinators and the order of some arrays in Kafka's responses.

/// `String.hashCode`.
#[must_use]
pub fn of_string(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// Sorts keys as a `HashMap` iterates over them that has at least `buckets_min` buckets, a power of two. Keys in one bucket keep
/// their order.
pub fn sort_as_hash_map<T>(keys: &mut [T], buckets_min: usize, hash: impl Fn(&T) -> i32) {
    // A map doubles its buckets when it is more than three quarters full.
    let buckets = (keys.len() * 4).div_ceil(3).next_power_of_two().max(buckets_min);
    keys.sort_by_cached_key(|key| {
        let hash = hash(key).cast_unsigned();
        (hash ^ (hash >> 16)) as usize % buckets
    });
}
