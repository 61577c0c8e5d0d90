//! The client of a forwarded request: its encoding in an Envelope, and its permissions on the active controller.
//!
//! The controller trusts an Envelope, whose sender has ClusterAction. The broker builds it, and the header inside of it, from
//! the client's connection: a client supplies only its id and the body.

use std::net::{IpAddr, Ipv4Addr};

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_protocol::{
    apis::ApiKey,
    bodies::EnvelopeRequest,
    header,
    primitives::{Malformed, Reader, Writer as _},
};

use crate::{
    broker::security::Security,
    metadata::Image,
    security::{
        Principal,
        authorizer::{Authorizer, Caller},
    },
};

/// The tagged field of the Envelope with the fields of [`Requester`] that Kafka lacks.
const TAG: i32 = 10_001;
/// The version of Kafka's `DefaultPrincipalData`.
const PRINCIPAL_VERSION: i16 = 0;
const PRINCIPAL_TYPE: &str = "User";

/// The client in whose name a request is forwarded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Requester {
    pub(crate) principal: Principal,
    pub(crate) address: IpAddr,
    pub(crate) client_id: String,
    /// The version that the client has sent; `None` if the broker has built the request.
    pub(crate) version: Option<i16>,
    pub(crate) access: BrokerAccess,
}

/// The rules of the forwarding broker for a requester. The numbers are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BrokerAccess {
    NoAuthorizer = 0,
    /// The broker's own request, to which neither ACLs nor quotas apply.
    Node = 1,
    SuperUser = 2,
    Acls = 3,
    /// With `allow.everyone.if.no.acl.found`.
    AclsOrEveryone = 4,
}

impl BrokerAccess {
    pub(crate) fn of(security: &Security, principal: &Principal) -> Self {
        match security.authorizer() {
            None => Self::NoAuthorizer,
            Some(authorizer) if authorizer.is_super_user(principal) => Self::SuperUser,
            Some(authorizer) if authorizer.allows_everyone() => Self::AclsOrEveryone,
            Some(_) => Self::Acls,
        }
    }
}

impl Requester {
    pub(crate) fn new(principal: Principal, address: IpAddr, access: BrokerAccess) -> Self {
        Self { principal, address, client_id: String::new(), version: None, access }
    }

    /// The forwarding node itself.
    pub(crate) fn node() -> Self {
        Self::new(Principal::anonymous(), Ipv4Addr::UNSPECIFIED.into(), BrokerAccess::Node)
    }

    /// Returns the permissions on a controller. One without an authorizer decides as the forwarding broker would, so that the
    /// broker's clients stay restricted while an authorizer is added or removed node by node.
    pub(crate) fn caller(&self, security: &Security, image: &Image, api: ApiKey) -> Caller {
        let fallback = match self.access {
            BrokerAccess::Node => return Caller::unrestricted(),
            BrokerAccess::NoAuthorizer | BrokerAccess::SuperUser => None,
            BrokerAccess::Acls => Some(Authorizer::new("", false)),
            BrokerAccess::AclsOrEveryone => Some(Authorizer::new("", true)),
        };
        security.caller_or(fallback, image, &self.principal, self.address, api)
    }

    /// Returns the Envelope of an encoded request, whose header has the client id.
    pub(crate) fn envelope(&self, request: Bytes) -> EnvelopeRequest {
        let address = match self.address.to_canonical() {
            IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
            IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
        };
        let mut tag = BytesMut::new();
        tag.put_i16(self.version.unwrap_or(-1));
        tag.put_i8(self.access as i8);
        EnvelopeRequest::default()
            .with_request_data(request)
            .with_request_principal(Some(encode_principal(&self.principal)))
            .with_client_host_address(address)
            .with_unknown_tagged_field(TAG, tag.freeze())
    }

    pub(super) fn of(envelope: &EnvelopeRequest) -> Result<Self, Malformed> {
        let principal = decode_principal(envelope.request_principal.as_deref().unwrap_or_default())?;
        let octets = envelope.client_host_address.as_ref();
        let address = <[u8; 4]>::try_from(octets)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(octets).map(IpAddr::from))
            .map_err(|_| Malformed::Value)?;
        let client_id = header::read_client_id(&envelope.request_data).unwrap_or_default();
        let client_id = String::from_utf8_lossy(client_id).into_owned();
        let (version, access) = match envelope.unknown_tagged_fields.get(&TAG) {
            Some(tag) => decode_tag(tag)?,
            None => (None, BrokerAccess::NoAuthorizer),
        };
        Ok(Self { principal, address, client_id, version, access })
    }
}

/// Parses `User:NAME`.
pub(crate) fn parse_principal(text: &str) -> Result<Principal, Malformed> {
    match text.split_once(':') {
        Some((PRINCIPAL_TYPE, name)) => Ok(Principal::user(name)),
        _ => Err(Malformed::Value),
    }
}

fn decode_tag(bytes: &[u8]) -> Result<(Option<i16>, BrokerAccess), Malformed> {
    let mut reader = Reader::new(bytes);
    let version = Some(reader.i16()?).filter(|version| *version >= 0);
    let access = match reader.i8()? {
        0 => BrokerAccess::NoAuthorizer,
        1 => BrokerAccess::Node,
        2 => BrokerAccess::SuperUser,
        3 => BrokerAccess::Acls,
        4 => BrokerAccess::AclsOrEveryone,
        _ => return Err(Malformed::Value),
    };
    Ok((version, access))
}

fn encode_principal(principal: &Principal) -> Bytes {
    let mut buffer = BytesMut::new();
    buffer.put_i16(PRINCIPAL_VERSION);
    buffer.nullable_string(true, Some(PRINCIPAL_TYPE));
    // Encoded like a string, but never truncated to the name of another user.
    buffer.nullable_bytes(true, Some(principal.name().as_bytes()));
    buffer.bool(principal.by_token);
    buffer.unsigned_varint(0);
    buffer.freeze()
}

fn decode_principal(bytes: &[u8]) -> Result<Principal, Malformed> {
    let mut reader = Reader::new(bytes);
    if reader.i16()? != PRINCIPAL_VERSION {
        // Brokers of earlier releases send text.
        return parse_principal(str::from_utf8(bytes).map_err(|_| Malformed::Value)?);
    }
    if reader.string(true)? != PRINCIPAL_TYPE {
        return Err(Malformed::Value);
    }
    let mut principal = Principal::user(reader.string(true)?);
    principal.by_token = reader.bool()?;
    reader.skip_tags(true)?;
    Ok(principal)
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn the_principal_has_kafkas_encoding() {
        assert_eq!(encode_principal(&Principal::user("bob")).as_ref(), b"\0\0\x05User\x04bob\0\0");
    }

    #[test]
    fn the_envelope_of_an_earlier_release_is_accepted() {
        let envelope = EnvelopeRequest::default()
            .with_request_principal(Some(Bytes::from_static(b"User:ANONYMOUS")))
            .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
        let expected =
            Requester::new(Principal::anonymous(), Ipv4Addr::LOCALHOST.into(), BrokerAccess::NoAuthorizer);
        assert_eq!(Requester::of(&envelope), Ok(expected));
    }

    #[test]
    fn a_missing_or_unknown_field_is_rejected() {
        let valid = || Requester::node().envelope(Bytes::new());
        for envelope in [
            valid().with_request_principal(None),
            valid().with_request_principal(Some(Bytes::from_static(b"Role:bob"))),
            valid().with_request_principal(Some(Bytes::from_static(b"\0\0\x05Role\x04bob\0\0"))),
            valid().with_client_host_address(Bytes::new()),
            valid().with_unknown_tagged_field(TAG, Bytes::from_static(&[0, 0, 5])),
        ] {
            assert!(Requester::of(&envelope).is_err(), "{envelope:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_requester_is_decoded_whole_or_not_at_all(
            (name, by_token, address) in any::<(String, bool, IpAddr)>(),
            version in proptest::option::of(0..20_i16),
            access in 0..5_u8,
        ) {
            let (_, access) = decode_tag(&[0, 0, access]).unwrap();
            let mut requester = Requester::new(Principal::user(&name), address.to_canonical(), access);
            (requester.principal.by_token, requester.version) = (by_token, version);
            let encoded = encode_principal(&requester.principal);
            prop_assert!((0..encoded.len()).all(|end| decode_principal(&encoded[..end]).is_err()));
            prop_assert_eq!(Requester::of(&requester.envelope(Bytes::new())), Ok(requester));
        }
    }
}
