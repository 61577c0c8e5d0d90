//! Serves the requests of one connection in order, and sends their responses in the same order.
//!
//! ```text
//!  socket ──► input buffer ──► pending responses ──► socket
//!             (requests that    (bounded; some wait
//!              may not begin)    for replicas)
//! ```
//! A Produce may begin while earlier ones wait for replicas, and a request to the active controller while others of its
//! kind wait. Every other request begins after the responses to all earlier ones, so that a client reads its own writes.
//! Requests that may not begin yet stay in the input buffer, or in the socket if they are large: no request holds memory
//! while it waits for the response to another one. If the peer closes the connection, a waiting Fetch is cancelled.
//!
//! A connection reads, begins requests and appends only during its turns of the thread, see `turn`.
//!
//! On a multiplexed connection of another broker, no request waits for an earlier one, and responses are sent as they complete.

use std::{
    future::poll_fn,
    net::SocketAddr,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use quorate_protocol::{
    apis::{ApiKey, Pipelining},
    frame::{Frame, FrameError, FrameReader},
    header,
    internal::ConnectionPurpose,
    memory_pool::MemoryPool,
    outgoing::OutgoingFrame,
};

use super::{
    connection_timeouts::{self, Waiting},
    controller,
    handlers::Handlers,
    login::{ActiveSession, audit_tls_client, login},
    produce::queued,
    request::{CloseReason, ConnectionContext, PendingResponse, Response},
    response_queue::ResponseQueue,
    send_times::SentResponses,
    share, throttling,
    turn::{Turn, TurnReader},
};
use crate::{
    broker::config::{ListenerConfig, ListenerPurpose},
    runtime::{Clock, Connection, TaskScope, WriteHalf},
};

/// Responses are collected up to this size before they are written.
const WRITE_BATCH_BYTES: usize = 256 << 10;
/// The part of a turn that a request takes beside the time of its handler.
const REQUEST_COST: Duration = Duration::from_micros(2);

/// Serves a connection until the peer closes it or violates the protocol, a disk hangs, or `tasks` stop.
///
/// The future is boxed so that its code is compiled with this crate's optimization level, not with the caller's.
pub fn serve(
    handlers: Arc<Handlers>,
    tasks: TaskScope,
    connection: Connection,
    peer: SocketAddr,
    listener: &ListenerConfig,
) -> BoxFuture<'_, ()> {
    serve_with_context(
        handlers,
        tasks,
        connection,
        Arc::new(ConnectionContext::new(listener, peer)),
        listener,
    )
}

/// Like [`serve`], for a caller that keeps the context to identify the peer.
pub fn serve_with_context(
    handlers: Arc<Handlers>,
    tasks: TaskScope,
    connection: Connection,
    context: Arc<ConnectionContext>,
    listener: &ListenerConfig,
) -> BoxFuture<'_, ()> {
    Box::pin(serve_connection(handlers, tasks, connection, context, listener))
}

async fn serve_connection(
    handlers: Arc<Handlers>,
    tasks: TaskScope,
    mut connection: Connection,
    context: Arc<ConnectionContext>,
    listener: &ListenerConfig,
) {
    if context.principal().is_none() {
        tokio::select! { biased;
            () = tasks.stopping() => return,
            succeeded = login(&handlers, &mut connection, &context, listener) => if !succeeded { return },
        }
    }
    let (read, output) = connection.into_split();
    let limits = handlers.limits;
    let memory = handlers.memory(listener).clone();
    let read = TurnReader { input: read, turn: context.turn.clone() };
    let input = FrameReader::new(read, limits.request_bytes, Some(memory.clone()));
    let clock = handlers.broker.runtime.clock.clone();
    let mut hanging_disk = handlers.broker.hanging_disk();
    let suspended = async move {
        if listener.purpose == ListenerPurpose::Controller
            || hanging_disk.wait_for(Option::is_some).await.is_err()
        {
            std::future::pending::<()>().await;
        }
    };
    // These take locks that all connections share. The set polls its future only after that is woken.
    let mut interrupted = FuturesUnordered::from_iter([async {
        tokio::select! { biased;
            () = tasks.stopping() => Ok(()),
            () = suspended => Err(CloseReason("a disk of this node hangs".to_owned())),
        }
    }]);
    let mut connection_loop = ConnectionLoop {
        session: ActiveSession::of(&handlers, &context),
        handlers,
        context,
        input,
        memory,
        output,
        clock,
        pending: ResponseQueue::default(),
        open: true,
        serves_follower: false,
    };
    let ended = tokio::select! { biased;
        Some(ended) = interrupted.next() => ended,
        ended = connection_loop.run_and_drain(limits.idle) => ended,
    };
    controller::connection_closed(&connection_loop.handlers, &connection_loop.context);
    // A request in progress returns its records first, so that they do not count as delivered.
    connection_loop.pending.cancel_on_close();
    share::connection_closed(&connection_loop.handlers, &connection_loop.context);
    if let Err(CloseReason(reason)) = ended {
        let context = &connection_loop.context;
        context.record_client_id(connection_loop.input.received());
        // Without the port, the lines of a client that connects again and again are duplicates, which are dropped.
        let (peer, client_id) = (context.peer.ip().to_canonical(), context.client_id());
        tracing::info!(listener = listener.name, %peer, client_id, "connection closed: {reason}");
    }
}

async fn pause(clock: Clock, duration: Duration) {
    clock.sleep(duration).await;
}

/// Reads as much of the next request as is permitted.
async fn read(input: &mut FrameReader<TurnReader>, turn: &Arc<Turn>, next: NextRequest) -> Event {
    turn.proceed().await;
    match next {
        NextRequest::NotReceived => match input.readable().await {
            Ok(true) => Event::Arrived,
            Ok(false) => Event::Received(Ok(None)),
            Err(error) => Event::Received(Err(error)),
        },
        NextRequest::Ready => Event::Received(input.next().await),
        NextRequest::Blocked | NextRequest::EndOfInput => {
            input.closed().await;
            Event::Received(Ok(None))
        }
    }
}

struct ConnectionLoop {
    handlers: Arc<Handlers>,
    context: Arc<ConnectionContext>,
    /// `None` without SASL.
    session: Option<Box<ActiveSession>>,
    input: FrameReader<TurnReader>,
    /// The pool that holds the memory of requests.
    memory: MemoryPool,
    output: WriteHalf,
    clock: Clock,
    pending: ResponseQueue,
    /// False once the peer has closed its side.
    open: bool,
    serves_follower: bool,
}

/// The state of the next request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NextRequest {
    /// Not received.
    NotReceived,
    /// Received at least in part, and permitted to begin.
    Ready,
    /// Waits for the response to an earlier request, or for the end of a throttle time.
    Blocked,
    /// The peer has closed its side.
    EndOfInput,
}

enum Event {
    ResponseReady,
    /// The next request has been received at least in part.
    Arrived,
    Received(Result<Option<Frame>, FrameError>),
    Unmuted,
    Tick,
}

impl ConnectionLoop {
    /// Requests that have begun are appended even if the connection ends with an error.
    async fn run_and_drain(&mut self, idle: Option<Duration>) -> Result<(), CloseReason> {
        let ended = self.run(idle).await;
        while self.pending.is_appending() {
            poll_fn(|context| self.pending.poll(context)).await;
        }
        ended
    }

    async fn run(&mut self, idle: Option<Duration>) -> Result<(), CloseReason> {
        let mut waiting = Waiting::since(self.clock.now());
        let mut tick = Box::pin(pause(self.clock.clone(), waiting.until_check(self.clock.now(), idle)));
        loop {
            self.work().await?;
            if self.next_request() == NextRequest::EndOfInput && self.pending.is_empty() {
                return Ok(());
            }
            match self.next_event(tick.as_mut()).await {
                Event::ResponseReady | Event::Unmuted => waiting.active = self.clock.now(),
                Event::Arrived => waiting = Waiting::since(self.clock.now()),
                Event::Received(frame) => {
                    self.take(frame)?;
                    waiting = Waiting::since(self.clock.now());
                }
                Event::Tick => {
                    self.check(&mut waiting, idle)?;
                    tick.set(pause(self.clock.clone(), waiting.until_check(self.clock.now(), idle)));
                }
            }
        }
    }

    /// Returns an error if a timeout has expired.
    fn check(&self, waiting: &mut Waiting, idle: Option<Duration>) -> Result<(), CloseReason> {
        let now = self.clock.now();
        if !self.pending.is_empty() {
            waiting.active = now;
        } else if let Some(session) = &self.session {
            session.check_credential()?;
        }
        let is_partial = self.next_request() != NextRequest::Blocked && self.input.has_partial_frame();
        waiting.check(now, is_partial, idle)
    }

    fn next_request(&self) -> NextRequest {
        if !self.open && !self.input.has_frame() {
            return NextRequest::EndOfInput;
        }
        match self.input.peek() {
            None => NextRequest::NotReceived,
            Some(request) if self.may_begin(request) => NextRequest::Ready,
            Some(_) => NextRequest::Blocked,
        }
    }

    async fn next_event(&mut self, tick: impl Future<Output = ()>) -> Event {
        let next = self.next_request();
        if next == NextRequest::Blocked {
            self.complete_early();
        }
        let reads = self.open || next == NextRequest::Ready;
        let (pending, input) = (&mut self.pending, &mut self.input);
        tokio::select! { biased;
            () = poll_fn(|context| pending.poll(context)) => Event::ResponseReady,
            event = read(input, &self.context.turn, next), if reads => event,
            () = self.context.quotas.unmute(&self.clock), if self.context.quotas.is_muted() => Event::Unmuted,
            () = tick => Event::Tick,
        }
    }

    /// Begins requests and writes responses until the connection has to wait.
    async fn work(&mut self) -> Result<(), CloseReason> {
        loop {
            // Received requests begin before responses are written, so that one write has several responses.
            while self.pending.ready_bytes() < WRITE_BATCH_BYTES
                && self.input.has_frame()
                && !self.context.turn.is_over()
                && !self.session.as_ref().is_some_and(|session| session.has_handshake())
                && self.next_request() == NextRequest::Ready
            {
                match self.input.next().now_or_never() {
                    Some(frame) => self.take(frame)?,
                    // The request waits for memory.
                    None => break,
                }
            }
            let has_written = self.write_ready().await?;
            // A handshake is not pipelined, so all earlier responses have been written.
            if let Some(session) = self.session.as_mut().filter(|session| session.has_handshake()) {
                Box::pin(session.reauthenticate(&mut self.input, &mut self.output)).await?;
            } else if !has_written {
                return Ok(());
            }
        }
    }

    fn take(&mut self, frame: Result<Option<Frame>, FrameError>) -> Result<(), CloseReason> {
        match frame {
            Ok(Some(frame)) => {
                self.context.record_client_id(&frame.bytes);
                let begun = self.clock.now();
                self.context.record_request(begun);
                self.detect_follower();
                let request_bytes = frame.bytes.len();
                let key = header::read_prefix(&frame.bytes).ok().map(|prefix| prefix.key);
                let admitted = match &mut self.session {
                    Some(session) => session.admit(frame),
                    None => Ok(Some(frame)),
                };
                let pending = match admitted {
                    Ok(Some(frame)) => throttling::begin(&self.handlers, &self.context, frame),
                    Ok(None) => return Ok(()),
                    Err(reason) => PendingResponse::Ready(Response::Close(reason)),
                };
                self.pending.push(key, pending, request_bytes, self.context.is_multiplexed());
                self.context.turn.spend(REQUEST_COST + self.clock.now().since(begun));
                Ok(())
            }
            Err(error @ FrameError::Length { .. }) => {
                audit_tls_client(&self.handlers, &self.context, &error);
                Err(CloseReason(format!("{error}; the limit is socket.request.max.bytes")))
            }
            Err(error @ FrameError::Stalled) => {
                Err(CloseReason(format!("{error}; the limit is queued.max.request.bytes")))
            }
            // The peer has closed the connection. Requests that were received completely are still served, since a
            // producer with acks=0 may send and close; a waiting Fetch or JoinGroup is cancelled.
            Ok(None) | Err(FrameError::Io(_) | FrameError::Truncated) => {
                self.open = false;
                self.context.is_closed.store(true, Ordering::Relaxed);
                self.pending.cancel_on_close();
                Ok(())
            }
        }
    }

    /// A follower may be far away, and has one connection for many partitions.
    fn detect_follower(&mut self) {
        let purpose = self.context.hello.get().map(|hello| hello.purpose);
        if purpose == Some(ConnectionPurpose::Replication) && !self.serves_follower {
            self.serves_follower = true;
            self.output.enlarge_send_buffer();
        }
    }

    /// Completes the waiting Fetch of a replica that has sent a newer one.
    fn complete_early(&mut self) {
        let next = self.input.peek().map(header::read_prefix);
        let is_fetch = matches!(next, Some(Ok(peek)) if peek.key == ApiKey::FETCH);
        if is_fetch && self.context.hello.get().is_some() {
            self.pending.complete_last_early();
        }
    }

    /// True if a request may begin while earlier ones wait. Its header must have been received.
    fn may_begin(&self, request: &[u8]) -> bool {
        // It was permitted when it took the memory, which others may wait for.
        if self.input.holds_memory() {
            return true;
        }
        if self.context.quotas.is_muted() {
            return false;
        }
        if self.pending.is_empty() {
            return true;
        }
        let Ok(peek) = header::read_prefix(request) else { return false };
        let next = self.handlers.route(peek.key).map_or(Pipelining::None, |route| route.pipelining);
        self.pending.permits(next) && queued::has_room(&self.handlers, &self.context)
    }

    /// Writes the responses that are ready, in order. Returns true if there were any.
    async fn write_ready(&mut self) -> Result<bool, CloseReason> {
        let mut frames: Vec<OutgoingFrame> = Vec::new();
        let mut closed = Ok(());
        let mut any = false;
        let mut sent = SentResponses::default();
        while let Some((key, response)) = self.pending.pop_ready() {
            any = true;
            match response {
                Response::Frame(frame) => {
                    frames.push(frame);
                    sent.add(key);
                }
                Response::Close(reason) => {
                    closed = Err(reason);
                    break;
                }
                Response::Nothing => {}
            }
        }
        if !frames.is_empty() {
            let held = self.input.holds_memory().then_some(&self.memory);
            self.context.turn.spend_on_socket(frames.iter().map(OutgoingFrame::len).sum());
            let mut written = pin!(connection_timeouts::write(frames, &mut self.output, &self.clock, held));
            // Requests hold memory until they are appended, which must not wait for a peer that does not read.
            let write = poll_fn(|context| {
                let written = written.as_mut().poll(context);
                if written.is_pending() {
                    let _ = self.pending.poll(context);
                }
                written
            });
            let begun = self.clock.now();
            let result = write.await;
            let is_to_node = self.context.hello.get().is_some();
            self.handlers.send_times.record(sent, is_to_node, self.clock.now().since(begun));
            result?;
        }
        closed?;
        Ok(any)
    }
}

#[cfg(test)]
#[path = "connection_test.rs"]
mod tests;
