//! Replaces `tonic-prost-build` in the build script of `etcd-client`: `prost-build` generates the messages, and
//! `tonic-build` the clients.

#[path = "../compiler.rs"]
mod compiler;

use std::io;

use current_prost_build::{Method, Service, ServiceGenerator};
use tonic_build::{CodeGenBuilder, manual};

pub struct Builder {
    has_servers: bool,
}

pub fn configure() -> Builder {
    Builder { has_servers: true }
}

impl Builder {
    pub fn build_server(self, has_servers: bool) -> Self {
        Self { has_servers }
    }

    /// Writes a file for each package to `OUT_DIR`.
    pub fn compile_protos(self, files: &[&str], includes: &[&str]) -> io::Result<()> {
        compiler::config().service_generator(Box::new(self)).compile_protos(files, includes)
    }
}

impl ServiceGenerator for Builder {
    fn generate(&mut self, service: Service, code: &mut String) {
        // The name in the .proto file is part of the path of each call.
        let named = manual::Service::builder().name(&service.proto_name).package(&service.package);
        let described = service.methods.iter().map(describe).fold(named, manual::ServiceBuilder::method);
        let described = Renamed { service: described.build(), name: service.name };
        let mut generator = CodeGenBuilder::new();
        generator.build_transport(false);
        code.push_str(&generator.generate_client(&described, "").to_string());
        if self.has_servers {
            code.push_str(&generator.generate_server(&described, "").to_string());
        }
    }
}

fn describe(method: &Method) -> manual::Method {
    let mut described = manual::Method::builder()
        .name(&method.name)
        .route_name(&method.proto_name)
        .input_type(format!("super::{}", method.input_type))
        .output_type(format!("super::{}", method.output_type))
        .codec_path("tonic_prost::ProstCodec");
    if method.client_streaming {
        described = described.client_streaming();
    }
    if method.server_streaming {
        described = described.server_streaming();
    }
    described.build()
}

/// A service whose name in Rust differs from that in the protocol, as `Kv` from `KV`.
struct Renamed {
    service: manual::Service,
    name: String,
}

impl tonic_build::Service for Renamed {
    type Comment = String;
    type Method = manual::Method;

    fn name(&self) -> &str {
        &self.name
    }

    fn package(&self) -> &str {
        self.service.package()
    }

    fn identifier(&self) -> &str {
        self.service.identifier()
    }

    fn methods(&self) -> &[Self::Method] {
        self.service.methods()
    }

    fn comment(&self) -> &[String] {
        &[]
    }
}
