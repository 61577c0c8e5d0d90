//! Passes the kind of the build profile, `debug` or `release`, to the code.
#![expect(clippy::disallowed_methods, reason = "cargo passes it in the environment")]

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-env=PROFILE={}", std::env::var("PROFILE").expect("cargo sets it"));
}
