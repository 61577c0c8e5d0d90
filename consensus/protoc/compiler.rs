//! Selects the protobuf compiler.

/// Returns a configuration with the compiler in `PROTOC`, else that of `protoc-bin-vendored`, else the one on `PATH`.
pub(crate) fn config() -> current_prost_build::Config {
    let mut config = current_prost_build::Config::new();
    if let (None, Ok(vendored)) = (std::env::var_os("PROTOC"), protoc_bin_vendored::protoc_bin_path()) {
        config.protoc_executable(vendored);
    }
    config
}
