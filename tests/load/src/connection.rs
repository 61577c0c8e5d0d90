//! A connection with pipelined requests. It blocks during the setup, until it is registered with a [`Poller`].

use std::{
    collections::VecDeque,
    io::{ErrorKind, Read, Write},
    net::{TcpStream, ToSocketAddrs as _},
    os::fd::{AsRawFd as _, OwnedFd},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, ensure};
use bytes::{Bytes, BytesMut};
use mio::{Events, Interest, Poll, Token, unix::SourceFd};
use quorate_protocol::{
    apis::ApiKey,
    bodies::{self, RequestBody},
    errors::ErrorCode,
    header::{self, InternalFields, RequestHeader},
};
use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use rustls::ClientConfig;

use crate::{
    frames::{Input, Output},
    tls::TlsStream,
};

/// Turns an error code into an error that can be downcast to it.
pub(crate) fn check(code: ErrorCode) -> Result<()> {
    if code.is_none() { Ok(()) } else { Err(anyhow::Error::msg(code)) }
}

trait Stream: Read + Write + Send {
    fn tcp(&self) -> &TcpStream;
}

impl Stream for TcpStream {
    fn tcp(&self) -> &TcpStream {
        self
    }
}

impl Stream for TlsStream {
    fn tcp(&self) -> &TcpStream {
        self.socket()
    }
}

pub(crate) struct Connection {
    stream: Box<dyn Stream>,
    input: Input,
    output: Output,
    correlation_id: i32,
    in_flight: VecDeque<(i32, Instant)>,
}

pub(crate) struct Response {
    pub(crate) body: Bytes,
    pub(crate) requested_at: Instant,
}

impl Connection {
    pub(crate) fn open(address: &str, tls: Option<Arc<ClientConfig>>, timeout: Duration) -> Result<Self> {
        let mut socket = Err(ErrorKind::AddrNotAvailable.into());
        for resolved in address.to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&resolved, timeout));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(timeout))?;
        socket.set_write_timeout(Some(timeout))?;
        let stream: Box<dyn Stream> = match tls {
            Some(config) => Box::new(TlsStream::connect(socket, address, config)?),
            None => Box::new(socket),
        };
        let (input, output, in_flight) = Default::default();
        Ok(Self { stream, input, output, correlation_id: 0, in_flight })
    }

    /// Sends a request of the setup and waits for its response.
    pub(crate) fn call<R: RequestBody>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        let (key, mut body) = (ApiKey(R::KEY), BytesMut::new());
        bodies::encode(&mut body, request, key, version)?;
        self.queue(key, version, &[body.freeze()]);
        self.flush()?;
        let response = self.receive()?.context("no response within --setup-timeout")?;
        Ok(bodies::decode_response::<R>(response.body, version)?)
    }

    /// Queues a request in a flexible version.
    pub(crate) fn queue(&mut self, key: ApiKey, version: i16, body: &[Bytes]) {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            key,
            version,
            correlation_id: self.correlation_id,
            client_id: Some(b"quorate-load"),
            internal_fields: InternalFields::default(),
        };
        let mut encoded = BytesMut::with_capacity(32);
        header::write_request(&mut encoded, &header, true);
        self.output.push(&encoded, body);
        self.in_flight.push_back((self.correlation_id, Instant::now()));
    }

    /// Writes queued requests until the socket would block.
    pub(crate) fn flush(&mut self) -> Result<()> {
        match self.output.write(&mut *self.stream) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            written => Ok(written?),
        }
    }

    /// Returns the next response; `None` if the socket would block.
    pub(crate) fn receive(&mut self) -> Result<Option<Response>> {
        let Some(frame) = self.input.next(&mut *self.stream)? else { return Ok(None) };
        let (id, _, body) = header::read_response(frame, true)?;
        let (expected, requested_at) = self.in_flight.pop_front().context("a response without a request")?;
        ensure!(id == expected, "a response has correlation id {id} instead of {expected}");
        Ok(Some(Response { body, requested_at }))
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }
}

/// Waits for connections without spinning, which would take a core from the server.
pub(crate) struct Poller {
    poll: Poll,
    events: Events,
    /// The timeout of `epoll_wait` has only milliseconds.
    timer: OwnedFd,
    armed_for: Option<Instant>,
}

const TIMER: Token = Token(usize::MAX);

impl Poller {
    pub(crate) fn new(connections: &mut dyn Iterator<Item = &Connection>) -> Result<Self> {
        let poll = Poll::new()?;
        let timer = time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
        poll.registry().register(&mut SourceFd(&timer.as_raw_fd()), TIMER, Interest::READABLE)?;
        for (index, connection) in connections.enumerate() {
            let (socket, both) = (connection.stream.tcp(), Interest::READABLE | Interest::WRITABLE);
            socket.set_nonblocking(true)?;
            poll.registry().register(&mut SourceFd(&socket.as_raw_fd()), Token(index), both)?;
        }
        Ok(Self { poll, events: Events::with_capacity(256), timer, armed_for: None })
    }

    /// Returns the indexes of connections that became readable or writable, as each one does at first.
    pub(crate) fn wait(&mut self, until: Instant) -> Result<impl Iterator<Item = usize>> {
        let left = until.saturating_duration_since(Instant::now());
        if !left.is_zero() && self.armed_for.replace(until) != Some(until) {
            let once = Itimerspec { it_interval: Timespec::default(), it_value: left.try_into()? };
            time::timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
        }
        match self.poll.poll(&mut self.events, left.is_zero().then_some(left)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            polled => polled?,
        }
        Ok(self.events.iter().filter(|event| event.token() != TIMER).map(|event| event.token().0))
    }
}
