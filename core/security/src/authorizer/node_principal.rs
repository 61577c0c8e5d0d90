//! Binds node ids to principals, so that the credentials of one node cannot be used to pose as another.

use quorate_consensus::ids::NodeId;
use quorate_metadata::configs::keys::QUORATE_NODE_PRINCIPAL;

use crate::{InvalidProperty, Principal, Properties};

const PLACEHOLDER: &str = "{id}";

/// The principal of each node, such as `User:node-{id}`.
#[derive(Clone, Debug)]
pub struct NodePrincipal {
    before_id: String,
    after_id: String,
}

impl NodePrincipal {
    /// Reads `quorate.node.principal`; `None` if it is not set.
    ///
    /// # Errors
    /// The value is not a user's principal, or is the same for all nodes.
    pub fn read(properties: &Properties) -> Result<Option<Self>, InvalidProperty> {
        let Some(pattern) = properties.get(QUORATE_NODE_PRINCIPAL.name).filter(|pattern| !pattern.is_empty())
        else {
            return Ok(None);
        };
        let reason = "expected a principal with the node id once, such as User:node-{id}";
        Self::parse(pattern).map(Some).ok_or_else(|| properties.invalid(QUORATE_NODE_PRINCIPAL.name, reason))
    }

    pub(super) fn parse(pattern: &str) -> Option<Self> {
        let (before_id, after_id) = pattern.split_once(PLACEHOLDER)?;
        (before_id.starts_with("User:") && !after_id.contains(PLACEHOLDER))
            .then(|| Self { before_id: before_id.to_owned(), after_id: after_id.to_owned() })
    }

    /// Returns the node that has the name of `principal`.
    #[must_use]
    pub fn node_of(&self, principal: &Principal) -> Option<NodeId> {
        let id = principal.as_str().strip_prefix(&self.before_id)?.strip_suffix(&self.after_id)?;
        let is_canonical = id == "0" || !id.starts_with(['0', '+', '-']);
        id.parse().ok().filter(|_| is_canonical).map(NodeId)
    }

    /// True if `principal` is that of `node`. A delegation token is not: other users can create one in its name.
    #[must_use]
    pub fn matches(&self, principal: &Principal, node: NodeId) -> bool {
        !principal.by_token && self.node_of(principal) == Some(node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_matches_only_its_own_id() {
        let read =
            |value| NodePrincipal::read(&Properties::from_iter([(QUORATE_NODE_PRINCIPAL.name, value)]));
        let nodes = read("User:CN=n{id},O=x").unwrap().unwrap();
        let mut principal = Principal::user("CN=n1,O=x");
        assert!(nodes.matches(&principal, NodeId(1)) && !nodes.matches(&principal, NodeId(11)));
        for other in ["CN=n,O=x", "CN=n01,O=x", "CN=n+1,O=x", "CN=n-1,O=x", "CN=n1x,O=x", "CN=n1,O=xy"] {
            assert_eq!(nodes.node_of(&Principal::user(other)), None, "{other}");
        }
        principal.by_token = true;
        assert!(!nodes.matches(&principal, NodeId(1)));
        assert!(read("User:node").is_err() && read("node-{id}").is_err() && read("").unwrap().is_none());
    }
}
