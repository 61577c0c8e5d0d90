//! The library's side of the interface for backends in Rust: the table, and the entry points that call an
//! `impl Consensus`. Only [`export_consensus!`](crate::export_consensus) uses this module.

mod calls;
mod entry_points;
mod host;
mod host_log;
mod log_readers;
mod node;
mod snapshot_readers;
mod snapshot_writers;

use crate::{Capability, PluginConfig, raw};

pub use quorate_consensus::{Consensus, StartError};

/// The default of `max_entry_bytes`.
const ENTRY_BYTES_DEFAULT: u64 = 1 << 20;

/// The arguments of [`export_consensus!`](crate::export_consensus).
pub trait ExportedBackend: 'static {
    /// 1 to 64 of a-z, 0-9 and '-'.
    const NAME: &'static str;
    /// The version of the library.
    const VERSION: &'static str;
    /// The capabilities of the backend.
    const CAPABILITIES: &'static [Capability];
    /// The largest entry, in bytes.
    const ENTRY_BYTES: u64;

    /// Constructs a backend.
    ///
    /// # Errors
    /// If the configuration is invalid.
    fn construct(config: PluginConfig) -> Result<Box<dyn Consensus>, StartError>;
}

/// The given `max_entry_bytes`, or the default.
#[must_use]
pub const fn entry_bytes(given: &[u64]) -> u64 {
    match given {
        [bytes, ..] => *bytes,
        [] => ENTRY_BYTES_DEFAULT,
    }
}

/// The table of a library.
#[must_use]
pub const fn table<B: ExportedBackend>() -> raw::Plugin {
    let mut capabilities = 0;
    let mut at = 0;
    while at < B::CAPABILITIES.len() {
        #[expect(clippy::indexing_slicing, reason = "in bounds, and a constant function has no other way")]
        let capability = B::CAPABILITIES[at];
        capabilities |= capability.bit();
        at += 1;
    }
    raw::Plugin {
        abi: raw::Abi::OWN,
        capabilities,
        max_entry_bytes: B::ENTRY_BYTES,
        name: raw::Bytes::of(B::NAME.as_bytes()),
        version: raw::Bytes::of(B::VERSION.as_bytes()),
        create: Some(entry_points::create::<B>),
        destroy: Some(entry_points::destroy),
        start: Some(entry_points::start),
        next_leader: Some(entry_points::next_leader),
        next_committed: Some(entry_points::next_committed),
        read_snapshot: Some(entry_points::read_snapshot),
        drop_snapshot: Some(entry_points::drop_snapshot),
        propose: Some(entry_points::propose),
        read_barrier: Some(entry_points::read_barrier),
        compact_begin: Some(entry_points::compact_begin),
        compact_chunk: Some(entry_points::compact_chunk),
        compact_finish: Some(entry_points::compact_finish),
        change_membership: Some(entry_points::change_membership),
        resign: Some(entry_points::resign),
        status: Some(entry_points::status),
        shutdown: Some(entry_points::shutdown),
        appended: raw::NOT_APPENDED,
    }
}

/// Exports a consensus backend from a crate of the type `cdylib`.
///
/// `new` takes a [`PluginConfig`] and returns an implementation of [`Consensus`](quorate_consensus::Consensus), or a
/// [`StartError`](quorate_consensus::StartError). It is called twice: when the node is created, to check the
/// configuration, and when the node is started. It runs within a tokio runtime, so that it may call `Runtime::real()`,
/// and must access neither disk nor network. Events that the backend logs with `tracing` on that runtime appear in the
/// broker's log.
///
/// ```
/// use quorate_consensus_plugin::{PluginConfig, export_consensus};
/// use quorate_consensus::{StartError, memory::{Memory, MemoryCluster, MemoryConfig}, runtime::{Clock, Rng}};
///
/// fn new(config: PluginConfig) -> Result<Memory, StartError> {
///     let alone = MemoryConfig::timed(1, std::time::Duration::from_millis(100));
///     Ok(Memory::new(&MemoryCluster::new(alone, Clock::system(), Rng::system()), config.node))
/// }
///
/// export_consensus! { name: "alone", version: "0.1.0", capabilities: [Bootstrap, Votes], new: new }
/// ```
#[macro_export]
macro_rules! export_consensus {
    (
        name: $name:expr, version: $version:expr, capabilities: [$($capability:ident),* $(,)?], new: $new:expr
        $(, max_entry_bytes: $bytes:expr)? $(,)?
    ) => {
        const _: () = {
            struct Exported;

            impl $crate::export::ExportedBackend for Exported {
                const NAME: &'static str = $name;
                const VERSION: &'static str = $version;
                const CAPABILITIES: &'static [$crate::Capability] = &[$($crate::Capability::$capability),*];
                const ENTRY_BYTES: u64 = $crate::export::entry_bytes(&[$($bytes)?]);

                fn construct(
                    config: $crate::PluginConfig,
                ) -> Result<Box<dyn $crate::export::Consensus>, $crate::export::StartError>
                {
                    Ok(Box::new($new(config)?))
                }
            }

            static TABLE: $crate::raw::Plugin = $crate::export::table::<Exported>();

            #[unsafe(no_mangle)]
            extern "C" fn quorate_consensus_plugin() -> *const $crate::raw::Plugin {
                &TABLE
            }
        };
    };
}
