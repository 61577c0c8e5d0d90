//! The limits of a streams group. They bound its records, and the time that a decision takes from the coordinator's thread.

/// The entries of all lists in a topology: subtopologies, topics, their configs, and copartition groups with their topics.
pub(in crate::group) const TOPOLOGY_ENTRIES_MAX: usize = 50_000;

/// The names and values in a topology. Kafka's limit of a batch is the same.
pub(in crate::group) const TOPOLOGY_BYTES_MAX: usize = 1 << 20;

/// Each task is compared by this id.
pub(in crate::group) const SUBTOPOLOGY_ID_BYTES_MAX: usize = 255;

/// The partitions that all subtopologies read, and so the active tasks. It also limits each list of tasks in a request.
pub(in crate::group) const INPUT_PARTITIONS_MAX: usize = 50_000;

/// The client tags of a member. Kafka Streams permits rack-aware assignment by 5.
pub(in crate::group) const CLIENT_TAGS_MAX: usize = 100;

/// The keys and values of a member's client tags.
pub(in crate::group) const CLIENT_TAGS_BYTES_MAX: usize = 16 << 10;

/// The offsets and end offsets that a group keeps. They only improve assignments, so further ones are dropped without an error.
pub(in crate::group) const TASK_OFFSETS_MAX: usize = 200_000;
