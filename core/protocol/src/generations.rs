//! Quorate's APIs for the generations of the metadata log (keys 32002 to 32005): discovery, backup and the switch of the
//! backend. Reports and images are in the encodings of `quorate-metadata`.

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_consensus::ids::NodeId;

use super::{
    errors::ErrorCode,
    own_bodies::{Field, message},
    primitives::{Malformed, Reader},
    response_errors::error_paths,
};

/// Limits an encoded image, so that it fits into the largest response that a client reads. This is about 4 million partitions.
pub const IMAGE_BYTES_MAX: usize = 255 << 20;

/// The message of a denied image on a node without an authorizer, where no ACL can permit it.
pub const NEEDS_SUPER_USER: &str = "the metadata has password hashes: add the principal to super.users of this node, also without an authorizer";

message! {
    /// Requests the report of the receiving node.
    request DescribeGenerationRequest(DESCRIBE_GENERATION) -> DescribeGenerationResponse {}
}

message! {
    response DescribeGenerationResponse {
        report: Bytes,
    }
}

message! {
    /// Requests the current image of the receiving node, which may be outdated.
    request FetchImageRequest(FETCH_IMAGE) -> ImageResponse {}
}

message! {
    /// Requests an image with every change that was acknowledged before.
    request BackupImageRequest(BACKUP_IMAGE) -> ImageResponse {}
}

message! {
    response ImageResponse {
        /// The last entry in the image.
        index: u64,
        image: Bytes,
    }
}

message! {
    /// Begins, cancels or finalizes a switch of the backend. The response does not wait for the switch.
    request SwitchBackendRequest(SWITCH_BACKEND) -> SwitchBackendResponse {
        action: SwitchAction,
        /// The name of the target, which each node resolves in its own configuration.
        backend: String,
        /// The voters that the target leaves out, or the nodes that the finalization does not wait for.
        nodes: Vec<NodeId>,
        /// The switch is cancelled if its preparation takes longer.
        timeout_ms: i32,
    }
}

message! {
    response SwitchBackendResponse {
        /// The number of the generation that the action has applied to.
        generation: u64,
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(i8)]
pub enum SwitchAction {
    Switch = 0,
    /// Prepares a switch, and cancels it once the target is ready.
    #[default]
    DryRun = 1,
    /// Prepares a switch, which then waits for [`SwitchAction::Switch`].
    PrepareOnly = 2,
    Cancel = 3,
    Finalize = 4,
}

impl SwitchAction {
    const ALL: [Self; 5] = [Self::Switch, Self::DryRun, Self::PrepareOnly, Self::Cancel, Self::Finalize];
}

impl Field for SwitchAction {
    fn write(&self, buffer: &mut BytesMut) {
        buffer.put_i8(*self as i8);
    }

    fn read(reader: &mut Reader<'_>, _: &Bytes) -> Result<Self, Malformed> {
        let code = reader.i8()?;
        Self::ALL.into_iter().find(|action| *action as i8 == code).ok_or(Malformed::Value)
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
    fn requests_keep_their_encoding() {
        assert_codec(&DescribeGenerationRequest {}, decode_request, &[]);
        assert_codec(&FetchImageRequest {}, decode_request, &[]);
        assert_codec(&BackupImageRequest {}, decode_request, &[]);
        for (code, action) in (0..).zip(SwitchAction::ALL) {
            let request =
                SwitchBackendRequest { action, backend: "e".into(), nodes: vec![NodeId(3)], timeout_ms: 9 };
            assert_codec(&request, decode_request, &[code, 2, b'e', 2, 0, 0, 0, 3, 0, 0, 0, 9]);
        }
        let unknown_action = Bytes::from_static(&[5, 1, 1, 0, 0, 0, 0, 0]);
        assert_eq!(decode_request::<SwitchBackendRequest>(unknown_action, 0), Err(Malformed::Value));
    }

    #[test]
    fn responses_keep_their_encoding() {
        let described = DescribeGenerationResponse { report: "r".into(), ..Default::default() };
        assert_codec(&described, decode_response::<DescribeGenerationRequest>, &[0, 0, 0, 2, b'r']);
        let image = ImageResponse { index: 7, image: "i".into(), ..Default::default() };
        for decode in [decode_response::<FetchImageRequest>, decode_response::<BackupImageRequest>] {
            assert_codec(&image, decode, &[0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7, 2, b'i']);
        }
        let failed = SwitchBackendResponse::failed(ErrorCode::INVALID_REQUEST, "m");
        assert_codec(
            &failed,
            decode_response::<SwitchBackendRequest>,
            &[0, 42, 2, b'm', 0, 0, 0, 0, 0, 0, 0, 0],
        );
    }
}
