//! The console's own thread. The futures of the client library are not `Send`, and rendering must not delay probes.

use std::{io, net::IpAddr, rc::Rc, sync::Arc, thread};

use axum::{extract::Request, response::Response};
use quorate_consensus::runtime::{Network, Runtime};
use tokio::{
    sync::{mpsc, oneshot},
    task::{LocalSet, spawn_local},
};

use super::{
    response,
    router::Router,
    settings::{Options, Settings},
};
use crate::{error::Error, pages};

/// Further requests wait in their connections, which the listener limits.
const QUEUE_MAX: usize = 16;
/// That of a main thread, on which the command line runs the same futures.
const STACK_BYTES: usize = 8 << 20;

/// A handle of the console. Its thread ends with the last clone.
#[derive(Clone)]
pub struct Console(mpsc::Sender<Call>);

struct Call {
    request: Request,
    peer: IpAddr,
    reply: oneshot::Sender<Response>,
}

impl Console {
    /// Starts the thread, which sleeps until the first request. `network` opens plain TCP connections to brokers.
    ///
    /// # Errors
    /// If the thread or its event loop cannot be created.
    pub fn start(settings: Settings, network: Arc<dyn Network>) -> io::Result<Self> {
        Self::start_with(settings, Options::default(), network)
    }

    /// As [`Console::start`], with optional features.
    ///
    /// # Errors
    /// If the thread or its event loop cannot be created.
    pub fn start_with(settings: Settings, options: Options, network: Arc<dyn Network>) -> io::Result<Self> {
        let event_loop = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name("console-form")
            .thread_stack_size(STACK_BYTES)
            .build()?;
        let (sender, calls) = mpsc::channel(QUEUE_MAX);
        let run = move || LocalSet::new().block_on(&event_loop, serve(settings, options, network, calls));
        thread::Builder::new().name("console".to_owned()).stack_size(STACK_BYTES).spawn(run)?;
        Ok(Self(sender))
    }

    /// Serves a request. Dropping the future, or the body of its response, ends the work.
    ///
    /// A request that has arrived over TLS should have `Scheme::HTTPS` among its extensions.
    pub async fn respond(self, request: Request, peer: IpAddr) -> Response {
        let (reply, replied) = oneshot::channel();
        // A failure drops `reply`, as a panic of the page does.
        drop(self.0.send(Call { request, peer, reply }).await);
        response::protected(replied.await.unwrap_or_else(|_| response::plain_error(&Error::internal())))
    }
}

async fn serve(
    settings: Settings,
    options: Options,
    network: Arc<dyn Network>,
    mut calls: mpsc::Receiver<Call>,
) {
    let router =
        Rc::new(Router::new(pages::ROUTES, settings, options, Runtime { network, ..Runtime::real() }));
    while let Some(Call { request, peer, mut reply }) = calls.recv().await {
        let router = router.clone();
        spawn_local(async move {
            tokio::select! { biased;
                () = reply.closed() => {}
                response = router.respond(request, peer) => drop(reply.send(response)),
            }
        });
    }
}
