//! Loads a shared library and checks its table.

use std::{
    io::Write as _,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use libloading::os::unix::{Library as SharedObject, RTLD_LOCAL, RTLD_NOW};
use quorate_consensus::{Consensus, StartError};
use thiserror::Error;

use super::{
    backend::PluginConsensus,
    calls::PendingCalls,
    node::CreatedNode,
    table::{LibraryInfo, TableError},
    timeouts::{Timeouts, run_with_timeout},
    trusted_path::{self, UntrustedPath},
    violations::Violation,
};
use crate::{Capability, raw};

/// The reason why a library was not loaded. Each message names the file and the correction.
#[derive(Debug, Error)]
pub enum LoadError {
    /// Other users can write or replace the file.
    #[error("{path} is not loaded: {error}")]
    Untrusted {
        /// The given path.
        path: String,
        /// The failed check.
        error: UntrustedPath,
    },
    /// The dynamic loader rejects the file.
    #[error("{path} is not a shared library that this machine can load: {reason}")]
    NotALibrary {
        /// The given path.
        path: String,
        /// The error of the dynamic loader.
        reason: String,
    },
    /// The initialisers of the library, or its exported function, do not return.
    #[error("{path} has not been loaded within {timeout_s} s: its initialisers do not return")]
    TimedOut {
        /// The given path.
        path: String,
        /// The timeout in seconds.
        timeout_s: u64,
    },
    /// The library does not export the symbol of a backend.
    #[error(
        "{0} is not a consensus backend: it does not export quorate_consensus_plugin, as this broker's \
         quorate_consensus.h declares it"
    )]
    NoSymbol(String),
    /// The library has another major version of the interface.
    #[error(
        "{path} has version {major}.{minor} of the plugin interface, this broker has version {}.{}: set \
         qc_plugin.abi to QC_ABI and build the library with this broker's quorate_consensus.h, or in Rust with its \
         crate quorate-consensus-plugin",
        raw::ABI_MAJOR,
        raw::ABI_MINOR
    )]
    OtherVersion {
        /// The given path.
        path: String,
        /// The library's major version.
        major: u16,
        /// The library's minor version.
        minor: u16,
    },
    /// The table of the library violates the header.
    #[error("{path} violates the plugin interface: {problem}")]
    Malformed {
        /// The given path.
        path: String,
        /// The violation.
        problem: String,
    },
}

/// The symbol that a library of version 0 of the interface exports instead of [`raw::SYMBOL`]. There was no version 0.1.
const VERSION_0_SYMBOL: &[u8] = b"quorate_consensus_v0\0";

/// True after this process has begun to load a library.
static LOADED: AtomicBool = AtomicBool::new(false);

/// Exits with `code` if a library was loaded, without running its exit handlers and destructors: threads of the library
/// may still use what these free. Returns if no library was loaded.
pub fn exit_if_loaded(code: u8) {
    if LOADED.load(Ordering::Relaxed) {
        // A failed write is lost, as in an ordinary exit.
        let _ = (std::io::stdout().flush(), std::io::stderr().flush());
        // SAFETY: the function is POSIX's and has no preconditions.
        unsafe { libc::_exit(code.into()) }
    }
}

/// A loaded library. It is never unloaded, because its threads and thread-local destructors may run at any time
/// (rust-lang/rust#59629, rust-lang/rust#91979).
#[derive(Debug)]
pub struct Library {
    info: Arc<LibraryInfo>,
}

impl Library {
    /// Loads the library at `path` and checks its table. Loading runs the initialisers of the library.
    ///
    /// # Errors
    /// [`LoadError`].
    pub fn open(path: &Path) -> Result<Arc<Self>, LoadError> {
        Self::open_with(path, Timeouts::default())
    }

    /// As [`Library::open`], with other timeouts.
    ///
    /// # Errors
    /// [`LoadError`].
    pub fn open_with(path: &Path, timeouts: Timeouts) -> Result<Arc<Self>, LoadError> {
        let given = path.display().to_string();
        let resolved = match trusted_path::check(path) {
            Ok(resolved) => resolved,
            Err(error) => return Err(LoadError::Untrusted { path: given, error }),
        };
        LOADED.store(true, Ordering::Relaxed);
        let file = given.clone();
        let loaded = run_with_timeout(timeouts.entry, move || Self::load(&resolved, file, timeouts));
        let timed_out = || LoadError::TimedOut { path: given, timeout_s: timeouts.entry.as_secs() };
        loaded.ok_or_else(timed_out)?.map(Arc::new)
    }

    fn load(path: &Path, given: String, timeouts: Timeouts) -> Result<Self, LoadError> {
        // SAFETY: the operator has named the file, and only they, or root, can have written it; its initialisers may
        // run.
        let object = unsafe { SharedObject::open(Some(path), RTLD_NOW | RTLD_LOCAL) };
        let object = object
            .map_err(|error| LoadError::NotALibrary { path: given.clone(), reason: loader_error(&error) })?;
        // SAFETY: the header declares the symbol of this name with this type.
        let entry = unsafe { object.get::<raw::EntryPoint>(raw::SYMBOL) }.map(|symbol| *symbol);
        // SAFETY: the symbol is not used.
        let is_version_0 = unsafe { object.get::<raw::EntryPoint>(VERSION_0_SYMBOL) }.is_ok();
        // Is never closed, even if the table is rejected: its initialisers may have started threads.
        std::mem::forget(object);
        let entry = entry.map_err(|_| match is_version_0 {
            true => LoadError::OtherVersion { path: given.clone(), major: 0, minor: 0 },
            false => LoadError::NoSymbol(given.clone()),
        })?;
        // SAFETY: as above.
        let table = unsafe { entry() };
        // SAFETY: the header demands that the returned table stays valid until the process exits.
        let library = unsafe { Self::read(table, timeouts) };
        library.map_err(|error| match error {
            TableError::OtherVersion { major, minor } => {
                LoadError::OtherVersion { path: given, major, minor }
            }
            TableError::Malformed(problem) => LoadError::Malformed { path: given, problem },
        })
    }

    /// # Safety
    /// As [`LibraryInfo::read`].
    pub(crate) unsafe fn read(table: *const raw::Plugin, timeouts: Timeouts) -> Result<Self, TableError> {
        // SAFETY: by this function's own contract.
        let info = unsafe { LibraryInfo::read(table, timeouts) }?;
        Ok(Self { info: Arc::new(info) })
    }

    /// The backend's name, without `plugin:`.
    #[must_use]
    pub fn name(&self) -> &str {
        self.info.recorded_name.trim_start_matches("plugin:")
    }

    /// The backend's name in `meta.properties`, `plugin:NAME`.
    #[must_use]
    pub fn recorded_name(&self) -> &'static str {
        self.info.recorded_name
    }

    /// The version of the library, not of the interface.
    #[must_use]
    pub fn version(&self) -> &str {
        &self.info.version
    }

    /// Returns true if the library declares the capability.
    #[must_use]
    pub fn supports(&self, capability: Capability) -> bool {
        self.info.supports(capability)
    }

    /// The rules of the interface that the library has violated in this process.
    #[must_use]
    pub fn violations(&self) -> Vec<Violation> {
        self.info.violations.all()
    }

    /// Creates a node with the configuration `config`, the JSON text of [`crate::PluginConfig`].
    ///
    /// # Errors
    /// [`StartError::Config`] with the reason of the library, if it rejects the configuration.
    pub fn construct(self: &Arc<Self>, config: &str) -> Result<Box<dyn Consensus>, StartError> {
        let info = &self.info;
        let calls = PendingCalls::new(info.violations, info.layout, config);
        let node = CreatedNode::new(info.table, calls, info.timeouts, config)?;
        Ok(Box::new(PluginConsensus { node, library: info.clone() }))
    }
}

/// The dynamic loader's message, which is the source of the error if there is one.
fn loader_error(error: &libloading::Error) -> String {
    std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string)
}
