//! Certificate policies (RFC 5280, section 6.1), for a verifier that accepts any policy.
//!
//! The bindings of OpenSSL cannot set that initial policy, and OpenSSL skips the last certificate of its path.

use std::collections::BTreeSet;

use x509_parser::{
    certificate::X509Certificate,
    extensions::{ParsedExtension, PolicyInformation, PolicyMapping},
};

/// The encoding of `anyPolicy`, 2.5.29.32.0.
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// Each number counts the certificates that may follow before its restriction applies.
struct State<'a> {
    /// The leaves of the RFC's policy tree.
    valid: BTreeSet<&'a [u8]>,
    explicit_policy: u32,
    inhibit_any_policy: u32,
    policy_mapping: u32,
}

/// Checks a path that ends with the leaf.
pub(super) fn check(path: &[&X509Certificate<'_>]) -> Result<(), &'static str> {
    let mut state = State {
        valid: BTreeSet::from([ANY]),
        explicit_policy: u32::MAX,
        inhibit_any_policy: u32::MAX,
        policy_mapping: u32::MAX,
    };
    for (at, certificate) in path.iter().enumerate() {
        let is_leaf = at + 1 == path.len();
        let is_counted = is_leaf || certificate.subject().as_raw() != certificate.issuer().as_raw();
        state.narrow(certificate, is_counted)?;
        state.restrict(certificate, is_counted, is_leaf);
    }
    if state.explicit_policy == 0 && state.valid.is_empty() {
        return Err("a CA requires a certificate policy, and none holds for the whole chain");
    }
    Ok(())
}

impl<'a> State<'a> {
    /// Keeps the policies that the certificate has too.
    fn narrow(&mut self, certificate: &'a X509Certificate<'_>, is_counted: bool) -> Result<(), &'static str> {
        let before = std::mem::take(&mut self.valid);
        for extension in certificate.extensions().iter().filter(|_| !before.is_empty()) {
            let ParsedExtension::CertificatePolicies(policies) = extension.parsed_extension() else {
                continue;
            };
            for PolicyInformation { policy_id, policy_qualifiers } in policies {
                let policy = policy_id.as_bytes();
                if policy == ANY {
                    self.valid.extend(before.iter().filter(|_| self.inhibit_any_policy > 0 || !is_counted));
                } else if extension.critical && policy_qualifiers.is_some() {
                    return Err("a critical certificate policy has qualifiers");
                } else if before.contains(policy) || before.contains(ANY) {
                    self.valid.insert(policy);
                }
            }
        }
        Ok(())
    }

    /// Applies the mappings and constraints of the certificate.
    fn restrict(&mut self, certificate: &'a X509Certificate<'_>, is_counted: bool, is_leaf: bool) {
        let may_map = self.policy_mapping > 0;
        for count in [&mut self.explicit_policy, &mut self.inhibit_any_policy, &mut self.policy_mapping] {
            *count = count.saturating_sub(is_counted.into());
        }
        let lower = |count: &mut u32, limit: Option<u32>| *count = limit.unwrap_or(u32::MAX).min(*count);
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::PolicyMappings(list) if !is_leaf => self.map(&list.mappings, may_map),
                ParsedExtension::PolicyConstraints(constraints) => {
                    lower(&mut self.explicit_policy, constraints.require_explicit_policy);
                    lower(&mut self.policy_mapping, constraints.inhibit_policy_mapping);
                }
                // The RFC requires it to be critical, and Java ignores it otherwise.
                ParsedExtension::InhibitAnyPolicy(inhibit) if extension.critical => {
                    lower(&mut self.inhibit_any_policy, Some(inhibit.skip_certs));
                }
                _ => {}
            }
        }
    }

    fn map(&mut self, mappings: &'a [PolicyMapping<'_>], may_map: bool) {
        let before = self.valid.clone();
        self.valid.retain(|policy| mappings.iter().all(|one| one.issuer_domain_policy.as_bytes() != *policy));
        for mapping in mappings.iter().filter(|_| may_map) {
            if before.contains(mapping.issuer_domain_policy.as_bytes()) || before.contains(ANY) {
                self.valid.insert(mapping.subject_domain_policy.as_bytes());
            }
        }
    }
}
