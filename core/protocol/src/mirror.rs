//! Quorate's APIs for mirrors (keys 32009 to 32012), and ImportUsers (key 32013). The byte arrays are in the encodings of
//! `quorate-metadata`. No request has an address, a path or a login of a source.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::{
    errors::ErrorCode,
    own_bodies::message,
    primitives::{Malformed, Reader},
    response_errors::error_paths,
};

message! {
    /// Requests the mirrors, with the progress of the partitions that the receiving broker leads.
    #[non_exhaustive]
    request DescribeMirrorsRequest(DESCRIBE_MIRRORS) -> DescribeMirrorsResponse {
        /// Empty selects all.
        mirror: String,
        /// The response waits for an import of the groups' offsets that begins after the request.
        imports_offsets: bool,
    }
}

message! {
    #[non_exhaustive]
    response DescribeMirrorsResponse {
        /// A `MirrorsReport`.
        report: Bytes,
    }
}

message! {
    /// Makes the receiving broker examine a source. It changes nothing.
    #[non_exhaustive]
    request CheckMirrorRequest(CHECK_MIRROR) -> CheckMirrorResponse {
        /// A `MirrorSpec`.
        spec: Bytes,
        /// Otherwise the broker only connects to every broker of the source.
        includes_topics: bool,
    }
}

message! {
    #[non_exhaustive]
    response CheckMirrorResponse {
        /// A `CheckReport`.
        report: Bytes,
    }
}

message! {
    /// Changes a mirror. It is forwarded to the active controller.
    #[non_exhaustive]
    request AlterMirrorRequest(ALTER_MIRROR) -> AlterMirrorResponse {
        /// A `MirrorRequest`.
        request: Bytes,
    }
}

message! {
    #[non_exhaustive]
    response AlterMirrorResponse {
        /// An index of the metadata log whose image has the change.
        index: u64,
    }
}

message! {
    /// From the leader of mirrored partitions to the active controller.
    #[non_exhaustive]
    request ReportMirrorRequest(REPORT_MIRROR) -> ReportMirrorResponse {
        /// `PartitionEvents`.
        events: Bytes,
    }
}

message! {
    #[non_exhaustive]
    response ReportMirrorResponse {}
}

message! {
    /// Creates SCRAM credentials from their stored keys. It is forwarded to the active controller.
    #[non_exhaustive]
    request ImportUsersRequest(IMPORT_USERS) -> ImportUsersResponse {
        /// `AlterUsers`.
        users: Bytes,
        /// Otherwise a credential that exists is kept.
        replaces: bool,
    }
}

message! {
    #[non_exhaustive]
    response ImportUsersResponse {
        /// The users of which a different credential was kept.
        kept: Vec<String>,
    }
}
