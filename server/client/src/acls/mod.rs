//! Lists, adds and removes ACLs, and explains their decisions.

mod command;
mod input;
mod requests;
mod why;

pub(crate) use self::{command::add_pattern_command, requests::of_topics};
pub use self::{
    command::{add_command, resource_flag},
    input::{check_effective, parse_host, parse_resource},
    requests::{has_authorizer, list, of_resource, sort_by_principal, try_add, try_remove},
    why::{Explanation, Question, Reason, why},
};
pub use crate::released::acls::*;
