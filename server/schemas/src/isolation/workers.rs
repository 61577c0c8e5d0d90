//! The child processes, which start on demand and serve one request at a time.

use std::{
    collections::HashMap,
    io,
    os::{fd::OwnedFd, unix::net},
    path::PathBuf,
    process::Stdio,
    thread,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, TaskScope};
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::UnixStream,
    process::Command,
    sync::{Semaphore, oneshot},
};

use super::{
    messages::{Job, Request},
    serve_decoder,
};
use crate::source::Loaded;

/// One slow record does not stop the other pages.
const WORKERS_MAX: usize = 2;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Enough for the JSON and the base64 of the largest record.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// A child keeps all schemas that it was sent. It is replaced beyond this many bytes of their text.
const SCHEMA_BYTES_MAX: usize = 16 << 20;
/// That of a main thread.
const STACK_BYTES: usize = 8 << 20;

pub(crate) struct Workers {
    command: Option<(PathBuf, Vec<String>)>,
    permits: Semaphore,
    idle: Mutex<Vec<Worker>>,
}

/// Its process is killed on drop, and so with a cancelled request.
struct Worker {
    socket: BufReader<UnixStream>,
    /// The weights of the schemas that it has, by their numbers.
    schemas: HashMap<u64, usize>,
    alive: oneshot::Sender<()>,
}

impl Default for Workers {
    fn default() -> Self {
        Self::new(None)
    }
}

impl Workers {
    pub(crate) fn new(command: Option<(PathBuf, Vec<String>)>) -> Self {
        Self { command, permits: Semaphore::new(WORKERS_MAX), idle: Mutex::default() }
    }

    /// The outer error is the end of the child. An earlier request may have caused that, so a new child `repeats` this one.
    pub(super) async fn call<T: DeserializeOwned>(
        &self,
        job: Job,
        schemas: &[Loaded],
        body: &[u8],
        repeats: bool,
    ) -> Result<Result<T, String>, String> {
        let numbers = schemas.iter().map(|schema| Ok(schema.as_ref()?.number)).collect();
        let mut request = Request { job, schemas: numbers, sources: Vec::new() };
        let _permit = self.permits.acquire().await;
        let mut idle = self.idle.lock().pop().filter(|worker| !worker.alive.is_closed());
        loop {
            let may_repeat = repeats && idle.is_some();
            let worker = idle.take().map_or_else(|| self.start(), Ok);
            let mut worker = worker.map_err(|error| format!("cannot start the decoder: {error}"))?;
            let sources = schemas.iter().flatten();
            let new =
                sources.filter(|source| worker.schemas.insert(source.number, source.weight()).is_none());
            request.sources = new.map(|source| (**source).clone()).collect();
            let exchanged = Clock::system().timeout(REQUEST_TIMEOUT, worker.exchange(&request, body)).await;
            let has_timed_out = exchanged.is_err();
            let problem = match exchanged {
                Ok(Ok(response)) => {
                    let has_room = worker.schemas.values().sum::<usize>() <= SCHEMA_BYTES_MAX;
                    self.idle.lock().extend(has_room.then_some(worker));
                    return Ok(response);
                }
                Ok(Err(_)) => "the decoder has exceeded its limit of memory, or was killed".to_owned(),
                Err(_) => format!("the decoder has exceeded its limit of {} s", REQUEST_TIMEOUT.as_secs()),
            };
            tracing::warn!("a child process of the console has ended: {problem}");
            if has_timed_out || !may_repeat {
                return Err(problem);
            }
        }
    }

    fn start(&self) -> io::Result<Worker> {
        let ((ours, theirs), (alive, dropped)) = (net::UnixStream::pair()?, oneshot::channel());
        if let Some((program, arguments)) = &self.command {
            let mut command = Command::new(program);
            command.args(arguments).stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(Stdio::null());
            let mut child = command.kill_on_drop(true).spawn()?;
            TaskScope::threaded().spawn(async move {
                tokio::select! { biased;
                    _ = child.wait() => {}
                    _ = dropped => drop(child.kill().await),
                }
            });
        } else {
            thread::Builder::new()
                .name("decoder".to_owned())
                .stack_size(STACK_BYTES)
                .spawn(|| (serve_decoder(theirs), dropped).0)?;
        }
        ours.set_nonblocking(true)?;
        Ok(Worker { socket: BufReader::new(UnixStream::from_std(ours)?), schemas: HashMap::new(), alive })
    }
}

impl Worker {
    async fn exchange<T: DeserializeOwned>(&mut self, request: &Request, body: &[u8]) -> io::Result<T> {
        let (header, length) =
            (serde_json::to_vec(request)?, |frame: &[u8]| (frame.len() as u32).to_be_bytes());
        let head = [&length(&header)[..], &header, &length(body)].concat();
        self.socket.write_all_buf(&mut bytes::Buf::chain(&head[..], body)).await?;
        let length =
            Some(self.socket.read_u32().await? as usize).filter(|length| *length <= RESPONSE_BYTES_MAX);
        let mut response = vec![0; length.ok_or(io::ErrorKind::OutOfMemory)?];
        self.socket.read_exact(&mut response).await?;
        Ok(serde_json::from_slice(&response)?)
    }
}
