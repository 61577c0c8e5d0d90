//! The host of an ACL: every address, one address, or a CIDR range (KIP-1276).

use std::net::IpAddr;

use thiserror::Error;

use super::WILDCARD;

/// The key of a host name, which differs from both address families.
const NO_FAMILY: u8 = 0;

/// A host as it was written. As in Kafka, a host name is accepted and matches no address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host {
    text: Box<str>,
    /// `None` for the wildcard and for a host name.
    range: Option<Box<AddressBits>>,
}

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[error("The host must be *, an IP address, or a CIDR range such as 10.0.0.0/8 or 2001:db8::/32.")]
pub struct InvalidHost;

/// An address or a range, prepared for look-ups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AddressBits {
    /// The family, then a byte for each hexadecimal digit.
    digits: [u8; 33],
    /// The number of significant bits.
    length: u8,
}

impl Host {
    #[must_use]
    pub fn any() -> Self {
        Self { text: WILDCARD.into(), range: None }
    }

    /// # Errors
    /// The text is empty, or has a slash and is no range.
    pub fn parse(text: &str) -> Result<Self, InvalidHost> {
        match range(text) {
            None if text.is_empty() || text.contains('/') => Err(InvalidHost),
            range => Ok(Self { text: text.into(), range: range.map(Box::new) }),
        }
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    #[must_use]
    pub fn matches(&self, address: IpAddr) -> bool {
        let address = AddressBits::from(address);
        address.key().starts_with(self.key()) && self.matches_after_key(&address)
    }

    /// Returns the common prefix of the keys of the matching addresses.
    pub(super) fn key(&self) -> &[u8] {
        match &self.range {
            Some(range) => range.key(),
            None if self.as_str() == WILDCARD => &[],
            None => &[NO_FAMILY],
        }
    }

    /// Compares the bits of a range that ends within a digit, which its key lacks.
    pub(super) fn matches_after_key(&self, address: &AddressBits) -> bool {
        self.range.as_deref().is_none_or(|range| {
            let bits = |of: &AddressBits| {
                of.digits.get(range.key().len()).map(|digit| digit >> (4 - range.length % 4))
            };
            bits(range) == bits(address)
        })
    }
}

impl AddressBits {
    /// Returns the family and the whole significant digits.
    pub(super) fn key(&self) -> &[u8] {
        self.digits.get(..=usize::from(self.length / 4)).unwrap_or(&self.digits)
    }

    fn new(family: u8, octets: &[u8], length: u8) -> Self {
        let mut digits = [family; 33];
        let [_, pairs @ ..] = &mut digits;
        for (pair, octet) in pairs.as_chunks_mut().0.iter_mut().zip(octets) {
            *pair = [octet >> 4, octet & 0xf];
        }
        Self { digits, length }
    }
}

/// An IPv4-mapped address counts as IPv4.
impl From<IpAddr> for AddressBits {
    fn from(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Self::new(4, &address.octets(), 32),
            IpAddr::V6(address) => Self::new(6, &address.octets(), 128),
        }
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
