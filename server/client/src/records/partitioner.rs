//! The partition of a key, as in Kafka's Java client: the positive murmur2 hash of the key modulo the number of partitions.

/// Returns the `fixed` partition, or that of `key`, or else the one whose `turn` it is in round robin.
pub(crate) fn select_partition(fixed: Option<i32>, key: Option<&[u8]>, turn: usize, count: usize) -> i32 {
    let index = || key.map_or_else(|| turn.checked_rem(count).unwrap_or(0), |key| partition_of(key, count));
    fixed.unwrap_or_else(|| i32::try_from(index()).unwrap_or(0))
}

/// The partition of `key` among `count` partitions; 0 without partitions.
pub(crate) fn partition_of(key: &[u8], count: usize) -> usize {
    let positive = murmur2(key) & 0x7fff_ffff;
    usize::try_from(positive).unwrap_or(0).checked_rem(count).unwrap_or(0)
}

/// MurmurHash2 by Austin Appleby with Kafka's seed.
fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const MULTIPLIER: u32 = 0x5bd1_e995;
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
    let (words, rest) = data.as_chunks::<4>();
    let mut hash = words.iter().fold(SEED ^ length, |hash, word| {
        let mut mixed = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        mixed ^= mixed >> 24;
        hash.wrapping_mul(MULTIPLIER) ^ mixed.wrapping_mul(MULTIPLIER)
    });
    if !rest.is_empty() {
        let tail = rest.iter().rev().fold(0, |tail: u32, byte| tail << 8 | u32::from(*byte));
        hash = (hash ^ tail).wrapping_mul(MULTIPLIER);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MULTIPLIER);
    hash ^ hash >> 15
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From the test of Kafka's `Utils.murmur2`.
    #[test]
    fn hashes_are_those_of_the_java_client() {
        for (text, hash) in [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
        ] {
            assert_eq!(murmur2(text.as_bytes()).cast_signed(), hash, "{text}");
        }
    }

    #[test]
    fn every_key_has_a_partition() {
        assert_eq!(partition_of(b"", 0), 0);
        assert!((0..100u8).all(|key| partition_of(&[key], 3) < 3));
    }
}
