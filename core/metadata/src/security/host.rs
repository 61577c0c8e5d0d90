//! The host of an ACL: every address, one address, or a CIDR range (KIP-1276).

use std::net::IpAddr;

use thiserror::Error;

use super::WILDCARD;

/// The first byte of the key of a host name, which differs from both address families.
const NO_FAMILY: u8 = 0;

/// A host as it was written. As in Kafka, a host name is accepted and matches no address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(String);

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("The host must be *, an IP address, or a CIDR range such as 10.0.0.0/8 or 2001:db8::/32.")]
pub struct InvalidHost;

/// An address as its family and a byte for each bit, so that a range is a prefix of its addresses.
#[derive(Clone, Copy, Debug)]
pub struct AddressBits {
    bytes: [u8; 129],
    length: u8,
}

impl Host {
    #[must_use]
    pub fn any() -> Self {
        Self(WILDCARD.to_owned())
    }

    /// # Errors
    /// The text is empty, or has a slash and is no range.
    pub fn parse(text: &str) -> Result<Self, InvalidHost> {
        let is_valid = if text.contains('/') { range(text).is_some() } else { !text.is_empty() };
        if is_valid { Ok(Self(text.to_owned())) } else { Err(InvalidHost) }
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    #[must_use]
    pub fn matches(&self, address: IpAddr) -> bool {
        self.0 == WILDCARD
            || range(&self.0).is_some_and(|range| AddressBits::from(address).key().starts_with(range.key()))
    }

    /// Returns the common prefix of the keys of the matching addresses.
    pub(super) fn key(&self) -> Vec<u8> {
        match range(&self.0) {
            Some(range) => range.key().to_vec(),
            None if self.0 == WILDCARD => Vec::new(),
            None => [&[NO_FAMILY], self.0.as_bytes()].concat(),
        }
    }
}

impl AddressBits {
    pub(super) fn key(&self) -> &[u8] {
        self.bytes.get(..=usize::from(self.length)).unwrap_or(&self.bytes)
    }
}

/// An IPv4-mapped address counts as IPv4.
impl From<IpAddr> for AddressBits {
    fn from(address: IpAddr) -> Self {
        let (family, mut bits, length) = match address.to_canonical() {
            IpAddr::V4(address) => (4, u128::from(address.to_bits()) << 96, 32),
            IpAddr::V6(address) => (6, address.to_bits(), 128),
        };
        let mut bytes = [family; 129];
        for byte in bytes.iter_mut().skip(1).take(usize::from(length)) {
            *byte = u8::from(bits >> 127 == 1);
            bits <<= 1;
        }
        Self { bytes, length }
    }
}

/// Parses an address or a range. A range of IPv4-mapped addresses is invalid, because no peer has such an address.
fn range(text: &str) -> Option<AddressBits> {
    let Some((address, length)) = text.split_once('/') else {
        return text.parse::<IpAddr>().ok().map(AddressBits::from);
    };
    let (address, length): (IpAddr, u8) = (address.parse().ok()?, length.parse().ok()?);
    let bits = AddressBits::from(address);
    (address == address.to_canonical() && length <= bits.length).then_some(AddressBits { length, ..bits })
}
