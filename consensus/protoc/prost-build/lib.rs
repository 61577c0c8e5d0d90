//! Replaces `prost-build` 0.11 in the build script of `raft-proto`, which only calls `out_dir` and `compile_protos`.

#[path = "../compiler.rs"]
mod compiler;

pub struct Config;

impl Config {
    /// Returns the configuration of the current `prost-build`, which has the same methods.
    pub fn new() -> current_prost_build::Config {
        compiler::config()
    }
}
