//! Keeps the [observer file](crate::broker::storage::identity::observer_file) up to date.

use std::{path::Path, time::Duration};

use crate::{
    broker::storage::identity::observer_file::{Observed, store},
    runtime::{Runtime, watch},
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Writes the file in the background.
#[derive(Debug)]
pub(super) struct ObserverFile {
    /// The content to write.
    pub(super) current: watch::Sender<Option<Observed>>,
    /// The content on disk.
    pub(super) written: watch::Sender<Option<Observed>>,
}

impl ObserverFile {
    pub(super) fn new(written: Option<Observed>) -> Self {
        Self { current: watch::Sender::new(written.clone()), written: watch::Sender::new(written) }
    }

    /// True if the file is required and does not exist yet.
    pub(super) fn is_missing(&self) -> bool {
        self.current.borrow().is_some() && self.written.borrow().is_none()
    }

    /// Writes each change until the node stops. Blocks: run it on a thread of its own.
    pub(super) async fn run(&self, runtime: &Runtime, file: &Path) {
        let mut changes = self.current.subscribe();
        loop {
            let current = changes.borrow_and_update().clone();
            let mut retry = None;
            if *self.written.borrow() != current {
                match store(runtime.disk.as_ref(), file, current.as_ref()) {
                    Ok(()) => drop(self.written.send_replace(current)),
                    Err(error) => {
                        tracing::warn!(file = %file.display(), %error, "the observer file was not written");
                        retry = Some(runtime.clock.sleep(RETRY_INTERVAL));
                    }
                }
            }
            let waits = retry.is_none();
            tokio::select! { biased;
                () = runtime.tasks.stopping() => return,
                changed = changes.changed(), if waits => if changed.is_err() { return },
                () = async { if let Some(retry) = retry { retry.await } }, if !waits => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        broker::storage::identity::observer_file::{Voters, load, path},
        ids::NodeId,
        runtime::{Clock, Rng, simulated::SimulatedDisk},
    };

    #[tokio::test]
    async fn voters_are_loaded_as_they_were_stored() {
        let disk = SimulatedDisk::new(Clock::system(), Rng::seeded(1));
        let dir: &Path = "/meta".as_ref();
        disk.mount(dir).unwrap();
        let file = &path(dir, None);
        assert_eq!(load(&disk, file).unwrap(), None);
        for voters in
            [Voters::new(), [(NodeId(0), "a:1".to_owned()), (NodeId(7), "[::1]:2".to_owned())].into()]
        {
            let observed = Observed { voters, configured: [(NodeId(-2), "b:3".to_owned())].into() };
            store(&disk, file, Some(&observed)).unwrap();
            assert_eq!(load(&disk, file).unwrap(), Some(observed));
        }
        store(&disk, file, None).unwrap();
        store(&disk, file, None).unwrap();
        assert_eq!(load(&disk, file).unwrap(), None);
    }
}
