//! The hash by which a group notices that the partitions of its topics have changed (KIP-1101).

use quorate_metadata::Image;

/// A hash of the partitions of the topics; 0 if none of them exists.
pub(super) fn hash_of_topics<'a>(names: impl Iterator<Item = &'a str>, image: &Image) -> i64 {
    let mut digest = Vec::new();
    for topic in names.filter_map(|name| image.topic(name)) {
        digest.extend_from_slice(topic.id.0.as_bytes());
        digest.extend_from_slice(&topic.partitions.len().to_be_bytes());
    }
    if digest.is_empty() {
        return 0;
    }
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, &digest).cast_signed()
}
