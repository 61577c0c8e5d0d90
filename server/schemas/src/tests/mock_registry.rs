//! An HTTP server on loopback whose responses a test sets.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use quorate_consensus::runtime::{Connection, TaskScope};
use quorate_tls::Acceptor;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

const UNKNOWN: &str = "404 Not Found\r\n\r\n{\"error_code\":40403,\"message\":\"Schema not found\"}";

#[derive(Clone, Default)]
pub(super) struct MockRegistry {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// By path, with or without the query. The last one repeats.
    responses: HashMap<String, Vec<String>>,
    requests: Vec<String>,
    hangs: bool,
}

impl MockRegistry {
    pub(super) async fn start(tls: Option<Acceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url =
            format!("{}://{}", if tls.is_some() { "https" } else { "http" }, listener.local_addr().unwrap());
        let registry = Self { url, ..Self::default() };
        let (server, tls) = (registry.clone(), Arc::new(tls));
        TaskScope::threaded().spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let (server, tls) = (server.clone(), tls.clone());
                TaskScope::threaded()
                    .spawn(async move { server.serve(socket, (*tls).as_ref()).await.unwrap_or(()) });
            }
        });
        registry
    }

    /// Adds a response, from its status on.
    pub(super) fn respond(&self, path: &str, response: &str) {
        self.state.lock().responses.entry(path.to_owned()).or_default().push(response.to_owned());
    }

    pub(super) fn add(&self, path: &str, body: &serde_json::Value) {
        self.respond(path, &format!("200 OK\r\n\r\n{body}"));
    }

    pub(super) fn set_hanging(&self, hangs: bool) {
        self.state.lock().hangs = hangs;
    }

    /// Returns the heads of the requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().requests)
    }

    async fn serve(&self, socket: TcpStream, tls: Option<&Acceptor>) -> Option<()> {
        let mut connection = match tls {
            Some(tls) => tls.accept(socket.into_std().ok()?).await.ok()?.into_connection().ok()?,
            None => Connection::Tcp(socket),
        };
        let mut request = Vec::new();
        while !request.windows(4).any(|bytes| bytes == b"\r\n\r\n") {
            request.reserve(4096);
            connection.read_buf(&mut request).await.ok().filter(|bytes| *bytes > 0)?;
        }
        if let Some(response) = self.response(String::from_utf8(request).ok()?) {
            let (head, body) = response.split_once("\r\n\r\n")?;
            let response = format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            connection.write_all(response.as_bytes()).await.ok()?;
            connection.flush().await.ok()?;
        }
        connection.read_to_end(&mut Vec::new()).await.ok().map(drop)
    }

    fn response(&self, request: String) -> Option<String> {
        let state = &mut *self.state.lock();
        let target = request.split(' ').nth(1)?.to_owned();
        state.requests.push(request);
        let path = if state.responses.contains_key(&target) { &target } else { target.split('?').next()? };
        match state.responses.get_mut(path) {
            _ if state.hangs => None,
            Some(responses) if responses.len() > 1 => Some(responses.remove(0)),
            responses => Some(responses.map_or(UNKNOWN.to_owned(), |responses| responses[0].clone())),
        }
    }
}
