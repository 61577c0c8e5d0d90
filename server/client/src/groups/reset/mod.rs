//! Moves the committed offsets of a group without members.

mod plan;
mod selection;
mod target;

pub use self::{
    plan::Plan,
    selection::TopicPartitions,
    target::{Reset, Target},
};
