//! Divides the items of a change among entries of the metadata log, whose size the consensus backend limits.

use prost::Message;

/// The size of an entry that every backend accepts.
pub const PORTABLE_BYTES: usize = 64 << 10;
/// A larger entry would hold up the ones behind it.
const BYTES_MAX: usize = 1 << 20;

/// Returns as few consecutive parts as fit into entries of `entry_bytes`, of which a quarter is left for the rest of the
/// command. A larger item is a part of its own.
pub fn parts<T>(mut items: &[T], entry_bytes: usize, item_bytes: impl Fn(&T) -> usize) -> Vec<&[T]> {
    let (room, mut parts) = (entry_bytes.min(BYTES_MAX) / 4 * 3, Vec::new());
    while !items.is_empty() {
        let sums = items.iter().scan(0, |sum, item| {
            *sum += item_bytes(item);
            Some(*sum)
        });
        let (part, rest) = items.split_at(sums.take_while(|sum| *sum <= room).count().max(1));
        parts.push(part);
        items = rest;
    }
    parts
}

/// Returns the size of an item of a repeated field, with its tag and its length.
pub fn item_bytes(item: &impl Message) -> usize {
    let bytes = item.encoded_len();
    1 + prost::length_delimiter_len(bytes) + bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_keep_the_order_and_only_a_single_item_exceeds_an_entry() {
        let of = |items: &'static [usize], entry_bytes| parts(items, entry_bytes, |bytes| *bytes);
        assert!(of(&[], 100).is_empty());
        assert_eq!(of(&[70, 5, 1, 200, 75], 100), [&[70, 5][..], &[1], &[200], &[75]]);
        assert_eq!(of(&[500 << 10; 2], 16 << 20).len(), 2);
    }
}
