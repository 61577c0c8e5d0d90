//! Quorate's APIs for mirrors (keys 32009 to 32012), and ImportUsers (key 32013). The byte arrays are in the encodings of
//! `quorate-metadata`. No request has an address, a path or a login of a source.

use bytes::{Bytes, BytesMut};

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        bodies::{decode_request, decode_response},
        own_bodies::tests::assert_codec,
    };

    #[test]
    fn the_messages_keep_their_encoding() {
        let describe = DescribeMirrorsRequest { mirror: "m".into(), imports_offsets: true };
        assert_codec(&describe, decode_request, &[2, b'm', 1]);
        let described = DescribeMirrorsResponse { report: "r".into(), ..Default::default() };
        assert_codec(&described, decode_response::<DescribeMirrorsRequest>, &[0, 0, 0, 2, b'r']);
        let check = CheckMirrorRequest { spec: "s".into(), includes_topics: true };
        assert_codec(&check, decode_request, &[2, b's', 1]);
        let checked = CheckMirrorResponse { report: "r".into(), ..Default::default() };
        assert_codec(&checked, decode_response::<CheckMirrorRequest>, &[0, 0, 0, 2, b'r']);
        assert_codec(&AlterMirrorRequest { request: "a".into() }, decode_request, &[2, b'a']);
        let altered = AlterMirrorResponse { index: 7, ..Default::default() };
        assert_codec(&altered, decode_response::<AlterMirrorRequest>, &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7]);
        assert_codec(&ReportMirrorRequest { events: "e".into() }, decode_request, &[2, b'e']);
        let reported = ReportMirrorResponse::failed(ErrorCode(3), "f");
        assert_codec(&reported, decode_response::<ReportMirrorRequest>, &[0, 3, 2, b'f']);
        let import = ImportUsersRequest { users: "u".into(), replaces: true };
        assert_codec(&import, decode_request, &[2, b'u', 1]);
        let imported = ImportUsersResponse { kept: vec!["k".into()], ..Default::default() };
        assert_codec(&imported, decode_response::<ImportUsersRequest>, &[0, 0, 0, 2, 2, b'k']);
    }
}
