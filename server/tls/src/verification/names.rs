//! The hosts of a certificate. As in Java, the common name counts as one unless there is an alternative name of its kind.

use std::net::IpAddr;

use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, GeneralSubtree},
};

use crate::certificate::Certificate;

/// Returns true if a server at `host` may present the certificate. An address needs an alternative name.
pub(crate) fn is_valid_for(certificate: &Certificate, host: &str) -> bool {
    if let Ok(address) = host.parse::<IpAddr>() {
        return certificate.addresses.iter().any(|listed| listed.to_canonical() == address.to_canonical());
    }
    let host = host.strip_suffix('.').unwrap_or(host);
    let mut patterns = certificate.dns_names.iter().map(String::as_str).chain(common_dns_name(certificate));
    patterns.any(|pattern| matches(&pattern.to_ascii_lowercase(), &host.to_ascii_lowercase()))
}

/// Returns false if the common name is a host that the name constraints of `issuer` forbid. OpenSSL checks all other names.
pub(super) fn permits_common_name(issuer: &X509Certificate<'_>, certificate: &Certificate) -> bool {
    let constraints = match issuer.name_constraints() {
        Ok(Some(extension)) => extension.value,
        Ok(None) => return true,
        Err(_) => return false,
    };
    let address = certificate.common_name.as_ref().and_then(|name| name.parse::<IpAddr>().ok());
    // `None` for a subtree of another kind of names.
    let contains = |subtree: &GeneralSubtree<'_>| match (&subtree.base, address) {
        (GeneralName::DNSName(domain), None) => Some(is_in_domain(common_dns_name(certificate)?, domain)),
        (GeneralName::IPAddress(network), Some(address)) if certificate.addresses.is_empty() => {
            Some(is_in_network(address, network))
        }
        _ => None,
    };
    let permitted: Vec<bool> = constraints.permitted_subtrees.iter().flatten().filter_map(contains).collect();
    let is_excluded = constraints.excluded_subtrees.iter().flatten().any(|one| contains(one) == Some(true));
    !is_excluded && (permitted.is_empty() || permitted.contains(&true))
}

/// The common name, if it stands for a DNS name.
fn common_dns_name(certificate: &Certificate) -> Option<&str> {
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-*".contains(&byte))
    };
    let name = certificate.common_name.as_deref().filter(|_| certificate.dns_names.is_empty())?;
    (name.split('.').all(is_label) && name.parse::<IpAddr>().is_err()).then_some(name)
}

/// Each `*` in the first of several labels stands for any characters of that label.
fn matches(pattern: &str, host: &str) -> bool {
    let (Some((pattern, domain)), Some((label, host_domain))) =
        (pattern.split_once('.'), host.split_once('.'))
    else {
        return pattern == host;
    };
    let mut parts = pattern.split('*');
    let rest = label.strip_prefix(parts.next().unwrap_or_default()).filter(|_| domain == host_domain);
    let Some(last) = parts.next_back() else { return rest == Some("") };
    let rest = rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)));
    rest.is_some_and(|rest| rest.ends_with(last))
}

/// A domain with a leading dot contains only the names below it.
fn is_in_domain(name: &str, domain: &str) -> bool {
    let name = name.to_ascii_lowercase();
    name.strip_suffix(&domain.to_ascii_lowercase()).is_some_and(|rest| {
        domain.is_empty() || domain.starts_with('.') || rest.is_empty() || rest.ends_with('.')
    })
}

/// `network` is an address followed by its mask.
fn is_in_network(address: IpAddr, network: &[u8]) -> bool {
    let address = match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let (base, mask) = network.split_at(network.len() / 2);
    base.len() == address.len()
        && address.iter().zip(base).zip(mask).all(|((a, b), mask)| (a ^ b) & mask == 0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::seeded())]

        #[test]
        fn a_wildcard_matches_as_an_expression_within_the_first_label(
            pattern in "[ab*]{1,4}",
            host in r"[ab]{1,4}(\.[ac]){0,2}",
        ) {
            let expression = regex::Regex::new(&format!(r"^{}\.c$", pattern.replace('*', "[^.]*"))).unwrap();
            prop_assert_eq!(matches(&format!("{pattern}.c"), &host), expression.is_match(&host));
            prop_assert_eq!(matches(&pattern, &host), pattern == host);
        }
    }
}
