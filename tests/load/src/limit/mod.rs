//! The least that a server can do for the load generator: the physical limit of a broker on this machine.
//!
//! A thread for each connection writes requests to a file as they arrive, without checking their records. Another thread
//! syncs the file meanwhile, and sends the responses that the sync covers. A fetch is one `sendfile` for each batch, which
//! is a limit only for large batches. Every topic name means the same partitions.

mod log;
mod requests;

use std::{
    io::{self, ErrorKind, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::AtomicI64,
        mpsc::{self, Receiver, SyncSender},
    },
    thread,
};

use anyhow::{Context as _, Result};
use bytes::BytesMut;

use self::log::{Appended, BLOCK_BYTES, Log};
use crate::{
    frames::frame_size,
    options::{Limit, Writes},
    report::Report,
};

/// Small requests share a read and a write up to this size.
const READ_BYTES: usize = 256 << 10;

/// Connections stop reading when so many writes wait for the next sync.
const UNSYNCED_WRITES_MAX: usize = 16_384;

struct Server {
    log: Log,
    partitions: i32,
    next_producer_id: AtomicI64,
    unsynced: SyncSender<Written>,
}

/// The Produce requests of one write.
struct Written {
    socket: Arc<TcpStream>,
    batches: Vec<Appended>,
    responses: BytesMut,
}

pub(crate) fn serve(options: &Limit) -> Result<()> {
    let (unsynced, writes) = mpsc::sync_channel(UNSYNCED_WRITES_MAX);
    let (log, partitions) = (Log::create(options)?, options.partitions.try_into()?);
    let server = &*Box::leak(Box::new(Server { log, partitions, next_producer_id: 0.into(), unsynced }));
    let listener = TcpListener::bind(&options.address).context("cannot listen on --address")?;
    Report::new("limit").with("address", listener.local_addr()?.to_string()).print()?;
    spawn(Box::new(move || server.sync(&writes)))?;
    spawn(Box::new(move || {
        loop {
            let socket = Arc::new(listener.accept()?.0);
            spawn(Box::new(move || server.receive(&socket)))?;
        }
    }))?;
    thread::sleep(options.seconds);
    Ok(())
}

/// After an error, the clients of the thread fail for lack of responses.
fn spawn(work: Box<dyn FnOnce() -> Result<()> + Send>) -> Result<()> {
    thread::Builder::new().spawn(|| {
        let Err(error) = work() else { return };
        // A consumer exits with a fetch in flight.
        if !matches!(
            error.downcast_ref().map(io::Error::kind),
            Some(ErrorKind::BrokenPipe | ErrorKind::ConnectionReset)
        ) {
            eprintln!("quorate-load: {error:#}");
        }
    })?;
    Ok(())
}

impl Server {
    fn receive(&self, socket: &Arc<TcpStream>) -> Result<()> {
        socket.set_nodelay(true)?;
        let (mut memory, mut filled) = (Vec::new(), 0);
        loop {
            let partial = aligned(&mut memory).get(..filled).unwrap_or_default();
            // A read ends with a large frame, so that no part of the next one has to be moved.
            let wanted = frame_size(partial)?.unwrap_or(0).max(READ_BYTES);
            if memory.len() < wanted + 2 * BLOCK_BYTES {
                let mut larger = vec![0; wanted + 2 * BLOCK_BYTES];
                aligned(&mut larger).write_all(aligned(&mut memory).get(..filled).unwrap_or_default())?;
                memory = larger;
            }
            let blocks = aligned(&mut memory);
            match (&**socket).read(blocks.get_mut(filled..wanted).unwrap_or_default())? {
                0 => return Ok(()),
                read => filled += read,
            }
            let handled = self.handle_frames(socket, blocks, filled)?;
            if handled > 0 {
                blocks.copy_within(handled..filled, 0);
                filled -= handled;
            }
        }
    }

    /// Handles the whole frames among the first `filled` bytes, and returns their size.
    fn handle_frames(&self, socket: &Arc<TcpStream>, blocks: &mut [u8], filled: usize) -> Result<usize> {
        let (mut handled, mut batches, mut responses) = (0, Vec::new(), BytesMut::new());
        while let Some(rest) = blocks.get(handled..filled)
            && let Some(frame) = frame_size(rest)?.and_then(|size| rest.get(..size))
        {
            requests::handle(self, socket, frame, handled, &mut batches, &mut responses)?;
            handled += frame.len();
        }
        if batches.is_empty() {
            (&**socket).write_all(&responses)?;
            return Ok(handled);
        }
        let batches = self.log.append(blocks, handled, &batches)?;
        let written = Written { socket: Arc::clone(socket), batches, responses };
        match self.log.writes {
            Writes::Unsynced => self.acknowledge(&written),
            Writes::Synced | Writes::Direct => {
                self.unsynced.send(written).ok().context("a sync has failed")?
            }
        }
        Ok(handled)
    }

    fn sync(&self, writes: &Receiver<Written>) -> Result<()> {
        for first in writes {
            let mut covered = vec![first];
            covered.extend(writes.try_iter().take(UNSYNCED_WRITES_MAX));
            self.log.sync()?;
            covered.iter().for_each(|written| self.acknowledge(written));
        }
        Ok(())
    }

    fn acknowledge(&self, written: &Written) {
        self.log.commit(&written.batches);
        // The thread of a closed connection ends by itself.
        let _ = (&*written.socket).write_all(&written.responses);
    }
}

fn aligned(memory: &mut [u8]) -> &mut [u8] {
    let start = memory.as_ptr().align_offset(BLOCK_BYTES);
    memory.get_mut(start..).unwrap_or_default()
}
