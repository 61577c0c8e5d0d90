//! Kafka's scripts, with their flags, output and exit codes. Each one is a `Tool`.
//!
//! `tests/clients/tools/served` has the command lines that must give Kafka's output.

mod acls;
mod admin;
mod client;
mod client_configs;
mod cluster_info;
mod configs;
mod console_consumer;
mod console_producer;
mod consumer;
mod consumer_groups;
mod format;
mod get_offsets;
mod group_description;
mod line_format;
mod offset_reset;
mod options;
mod tool;
#[cfg(test)]
mod tools_test;
mod topic_description;
mod topics;

use std::ffi::OsString;

use self::tool::Tool;

const TOOLS: [Tool; 10] = [
    acls::TOOL,
    cluster_info::API_VERSIONS,
    cluster_info::CLUSTER,
    configs::TOOL,
    console_consumer::TOOL,
    consumer_groups::TOOL,
    console_producer::TOOL,
    get_offsets::TOOL,
    cluster_info::METADATA_QUORUM,
    topics::TOOL,
];

/// The names that [`run_tool`] serves: those of Kafka's scripts, without `.sh`.
pub fn tool_names() -> Vec<&'static str> {
    TOOLS.iter().map(|tool| tool.name).collect()
}

/// Runs one of Kafka's scripts on this thread, prints its output and its errors, and returns its exit code. `name` may end in
/// `.sh`. Returns `None` for a name that is not in [`tool_names`].
pub fn run_tool(name: &str, args: &[OsString]) -> Option<u8> {
    let name = name.strip_suffix(".sh").unwrap_or(name);
    TOOLS.iter().find(|tool| tool.name == name).map(|tool| tool.execute(args))
}
