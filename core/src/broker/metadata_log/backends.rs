//! The source of a node's consensus backends: each generation of the metadata log has its own.

use std::{io, ops::Range, sync::Arc};

use quorate_consensus::Consensus;

use super::registry::Registry;
use crate::{metadata::generation::Generation, runtime::Runtime};

/// Constructs the backends of a node from its own configuration. All methods but [`Self::bootstrap_servers`] may block.
pub trait Backends: Send + Sync + 'static {
    /// Constructs the backend of a generation, or an observer on a node without the controller role. `None` is the generation of
    /// `meta.properties`, which has no record. The backend must use `runtime`, whose tasks end with it.
    ///
    /// # Errors
    /// A message that names the missing or invalid lines of the configuration.
    fn construct(
        &self,
        generation: Option<&Generation>,
        runtime: Runtime,
    ) -> Result<Box<dyn Consensus>, String>;

    /// Returns the [kind](Generation::kind) of the backend with this name.
    ///
    /// # Errors
    /// As [`Self::construct`].
    fn kind(&self, name: &str) -> Result<String, String>;

    /// Removes the local files of the stopped backends of these generations. Idempotent.
    ///
    /// # Errors
    /// IO errors.
    fn remove(&self, numbers: Range<u64>) -> io::Result<()>;

    /// The listeners of controllers whose ids are not configured.
    fn bootstrap_servers(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns whether the voters of this kind of backend keep the log in their metadata directories, so that it survives with a
    /// majority of them. Does not block.
    fn stores_votes(&self, _kind: &str) -> bool {
        false
    }

    /// Returns the registry in the external store of the backend with this name, if it has one. Without a name, returns that of a
    /// configured store which may have the first generation. Must not wait for the store.
    ///
    /// # Errors
    /// As [`Self::construct`].
    fn registry(&self, _name: Option<&str>) -> Result<Option<Arc<dyn Registry>>, String> {
        Ok(None)
    }
}
