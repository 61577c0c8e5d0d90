//! Threads that no runtime waits for, because a call of the library or a read of a keytab cannot be cancelled.

use std::{io, thread};

use tokio::sync::{Semaphore, oneshot};

pub(super) fn spawn(call: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().name("kerberos".to_owned()).spawn(call).map(drop)
}

/// The thread keeps its permit even if the caller has timed out.
pub(super) async fn run<T: Send + 'static>(
    permits: &'static Semaphore,
    call: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (permit, (sender, receiver)) = (permits.acquire().await, oneshot::channel());
    spawn(move || drop((sender.send(call()), permit)))?;
    receiver.await.map_err(io::Error::other)
}
