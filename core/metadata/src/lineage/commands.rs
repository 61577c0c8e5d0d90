//! Commands of a switch and of an adoption. Those of a switch carry the number of its target, so that a late one cannot
//! change a later attempt.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::{Message, Oneof};

use super::switch::SwitchMode;

/// Begins a switch. With the number and id of the one that is being prepared, it replaces its mode and timeout.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct PrepareSwitch {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// A UUID.
    #[prost(bytes = "vec", tag = "2")]
    pub id: Vec<u8>,
    #[prost(string, tag = "3")]
    pub backend: String,
    #[prost(string, tag = "4")]
    pub kind: String,
    /// Controller listeners by node id.
    #[prost(btree_map = "int32, string", tag = "5")]
    pub voters: BTreeMap<i32, String>,
    #[prost(string, tag = "6")]
    pub source_backend: String,
    #[prost(enumeration = "SwitchMode", tag = "7")]
    pub mode: i32,
    #[prost(uint32, tag = "8")]
    pub timeout_ms: u32,
}

/// Records that the target is ready, in a mode that has no barrier.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SwitchPrepared {
    #[prost(uint64, tag = "1")]
    pub number: u64,
}

/// Ends the log, and makes the image after this entry the origin of the target.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Barrier {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// The log on which all voters of the target are ready.
    #[prost(bytes = "vec", tag = "2")]
    pub log_id: Vec<u8>,
}

/// Ends a switch before its barrier.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct CancelSwitch {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// Releases the source of a switch. It is an entry of the target.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FinalizeSwitch {
    #[prost(uint64, tag = "1")]
    pub number: u64,
    #[prost(int32, repeated, tag = "2")]
    pub abandoned: Vec<i32>,
}

/// A part of the copy of an image, with which the log of a new generation begins.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Adoption {
    #[prost(oneof = "CopyPart", tags = "1, 2, 3")]
    pub(crate) part: Option<CopyPart>,
}

#[derive(Clone, PartialEq, Eq, Oneof)]
pub(crate) enum CopyPart {
    /// Begins a copy, and discards an incomplete one.
    #[prost(message, tag = "1")]
    Claim(Claim),
    /// The next bytes of the encoded image.
    #[prost(bytes = "bytes", tag = "2")]
    Chunk(Bytes),
    #[prost(bool, tag = "3")]
    End(bool),
}

/// Identifies the generation for which a copy is written.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Claim {
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) cluster: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(crate) number: u64,
    #[prost(bytes = "vec", tag = "3")]
    pub(crate) id: Vec<u8>,
}
