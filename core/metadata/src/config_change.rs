//! The change of one config in a command.

use prost::Message;

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ConfigChange {
    #[prost(string, tag = "1")]
    pub name: String,
    /// The new value, or the list items to append or subtract, separated by commas.
    #[prost(string, tag = "2")]
    pub value: String,
    /// A [`ConfigOperation`].
    #[prost(enumeration = "ConfigOperation", tag = "3")]
    pub operation: i32,
}

/// Operations of IncrementalAlterConfigs with Kafka's ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ConfigOperation {
    /// Replaces the value.
    Set = 0,
    /// Removes the value: the default applies.
    Delete = 1,
    /// Adds items to a list.
    Append = 2,
    /// Removes items from a list.
    Subtract = 3,
}
