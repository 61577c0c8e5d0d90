//! Lists, adds and removes ACLs, and explains their decisions.

mod command;
mod input;
mod requests;
mod why;

pub(crate) use self::{command::add_pattern_command, requests::of_topics};
pub use self::{
    command::{add_command, resource_flag},
    input::{check_effective, parse_host, parse_resource},
    requests::{add, has_authorizer, list, of_resource, remove, sort_by_principal},
    why::{Explanation, Question, Reason, why},
};
