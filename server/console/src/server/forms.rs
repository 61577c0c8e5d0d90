//! Receives forms, and keeps the work for large ones away from the console's thread.
//!
//! Parsing, quoting, encoding and rendering all take time in proportion to a form. A form that is still arriving holds only the
//! memory of its received bytes.

use std::{sync::Arc, time::Duration};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::visit::{Visit, Worker};
use crate::{error::Error, params::Params, ui};

/// A record of the default `message.max.bytes` fits, with each byte encoded as three.
pub(super) const FORM_BYTES_MAX: usize = 4 << 20;
/// A form of this size takes the thread for a few milliseconds at most. The listener limits the number of such forms.
pub(super) const SMALL_FORM_BYTES: usize = 16 << 10;
/// The further bytes of all large forms that are being received or processed.
pub(super) const LARGE_BYTES_MAX: usize = 64 << 20;
/// Each may occupy a core of the node.
const WORKERS_MAX: usize = 4;
/// A worker may wait for the cluster as long as an action retries.
const WORKER_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Forms {
    bytes: Arc<Semaphore>,
    workers: Arc<Semaphore>,
}

impl Default for Forms {
    fn default() -> Self {
        Self {
            bytes: Arc::new(Semaphore::new(LARGE_BYTES_MAX)),
            workers: Arc::new(Semaphore::new(WORKERS_MAX)),
        }
    }
}

impl Forms {
    /// Adds the fields in the body to the parameters of `visit`. A large form gives it a worker.
    pub(super) async fn receive(&self, visit: &mut Visit) -> Result<(), Error> {
        let mut bytes = None;
        let admit = |length| self.reserve(&mut bytes, length);
        let body = visit.request.body(FORM_BYTES_MAX, &visit.clock, admit).await?;
        if let Some(bytes) = bytes {
            let Ok(Ok(thread)) =
                visit.clock.timeout(WORKER_TIMEOUT, self.workers.clone().acquire_owned()).await
            else {
                return Err(Error::unavailable(format!(
                    "{WORKERS_MAX} other large forms are in progress: try again"
                )));
            };
            visit.worker = Some(Worker::new(bytes, thread));
        }
        let fields = visit.compute(move || Params::parse(&body)).await??;
        visit.params.merge(fields);
        Ok(())
    }

    /// Does not wait, because forms that each hold a part of the limit would wait for one another.
    fn reserve(&self, held: &mut Option<OwnedSemaphorePermit>, length: usize) -> Result<(), Error> {
        let reserved = SMALL_FORM_BYTES + held.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let Ok(lacking @ 1..) = u32::try_from(length.saturating_sub(reserved)) else { return Ok(()) };
        let Ok(mut permit) = self.bytes.clone().try_acquire_many_owned(lacking) else {
            *held = None;
            let limit = ui::size(LARGE_BYTES_MAX);
            return Err(Error::unavailable(format!("{limit} of other forms are in progress: try again")));
        };
        if let Some(earlier) = held.take() {
            permit.merge(earlier);
        }
        *held = Some(permit);
        Ok(())
    }
}
