//! Files and directories that were renamed for their deletion. Freeing the blocks of a large file takes long, so a thread
//! of the log directory does it without any lock. After a crash, the next start deletes them.

use std::path::PathBuf;

use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub struct DeletedFiles {
    paths: Mutex<Vec<PathBuf>>,
    added: Notify,
}

impl DeletedFiles {
    pub fn push(&self, path: PathBuf) {
        self.paths.lock().push(path);
        self.added.notify_one();
    }

    /// Waits for a path to delete. Only one task may call this. Cancel safe.
    pub async fn next(&self) -> PathBuf {
        loop {
            if let Some(path) = self.paths.lock().pop() {
                return path;
            }
            self.added.notified().await;
        }
    }
}
