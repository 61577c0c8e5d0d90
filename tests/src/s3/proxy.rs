//! A proxy on loopback for an S3 server, which delays, counts and changes requests.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::{
    io::{self, BufRead, BufReader, Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::Duration,
};

use parking_lot::Mutex;

use crate::cluster::free_ports;

/// The signature covers the conditions, so it is removed with them.
const CONDITION_HEADERS: [&str; 5] =
    ["if-match", "if-none-match", "authorization", "x-amz-content-sha256", "x-amz-date"];

/// Accepts connections until it is dropped.
pub struct S3Proxy {
    port: u16,
    state: Arc<Mutex<State>>,
}

/// The requests that a proxy has forwarded.
#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// Method and target, such as `GET /records/cluster/cluster`.
    pub requests: Vec<String>,
    /// Of all responses, with their headers.
    pub response_bytes: u64,
}

#[derive(Default)]
struct State {
    latency: Duration,
    strips_conditions: bool,
    is_down: bool,
    traffic: Traffic,
}

impl Traffic {
    /// The number of requests with this method whose target contains `text`.
    #[must_use]
    pub fn count(&self, method: &str, text: &str) -> usize {
        self.requests.iter().filter(|request| request.starts_with(method) && request.contains(text)).count()
    }
}

impl S3Proxy {
    #[must_use]
    pub fn start(server_port: u16) -> Self {
        let port = free_ports(1);
        let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
        let state = Arc::new(Mutex::new(State::default()));
        let weak = Arc::downgrade(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(state) = weak.upgrade() else { return };
                thread::spawn(move || serve(&client, server_port, &state));
            }
        });
        Self { port, state }
    }

    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Delays each request.
    pub fn set_latency(&self, latency: Duration) {
        self.state.lock().latency = latency;
    }

    /// Closes the connection of each request, without a response.
    pub fn set_down(&self, is_down: bool) {
        self.state.lock().is_down = is_down;
    }

    /// Imitates a store that ignores conditions. Only [`super::PUBLIC_BUCKET`] accepts these requests.
    pub fn strip_conditions(&self, strips: bool) {
        self.state.lock().strips_conditions = strips;
    }

    /// Returns the traffic since the last call.
    pub fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut self.state.lock().traffic)
    }
}

impl Drop for S3Proxy {
    fn drop(&mut self) {
        self.set_down(true);
        self.state = Arc::default();
        // Wakes the listener.
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn serve(client: &TcpStream, server_port: u16, state: &Mutex<State>) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", server_port))?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let close = |_| [client, &server].map(|stream| stream.shutdown(Shutdown::Both));
    thread::scope(|threads| {
        threads.spawn(|| close(forward_responses(&server, client, state)));
        drop(close(forward_requests(client, &server, state)));
    });
    Ok(())
}

fn forward_requests(client: &TcpStream, mut server: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut client = BufReader::new(client);
    loop {
        let mut head = read_head(&mut client)?;
        let Some((request, _version)) = head.first().and_then(|line| line.rsplit_once(' ')) else {
            return Ok(());
        };
        let (latency, strips_conditions) = {
            let mut state = state.lock();
            if state.is_down {
                return Ok(());
            }
            state.traffic.requests.push(request.to_owned());
            (state.latency, state.strips_conditions)
        };
        if strips_conditions {
            head.retain(|line| CONDITION_HEADERS.iter().all(|name| header(line, name).is_none()));
        }
        thread::sleep(latency);
        server.write_all((head.join("\r\n") + "\r\n\r\n").as_bytes())?;
        io::copy(&mut (&mut client).take(content_length(&head)), &mut server)?;
    }
}

fn forward_responses(mut server: &TcpStream, mut client: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut buffer = vec![0; 256 << 10];
    loop {
        let length = server.read(&mut buffer)?;
        if length == 0 {
            return Ok(());
        }
        state.lock().traffic.response_bytes += length as u64;
        client.write_all(&buffer[..length])?;
    }
}

/// The lines of a request or a response before its body.
pub(super) fn read_head(stream: impl BufRead) -> io::Result<Vec<String>> {
    stream.lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty)).collect()
}

pub(super) fn content_length(head: &[String]) -> u64 {
    head.iter().find_map(|line| header(line, "content-length")?.parse().ok()).unwrap_or(0)
}

pub(super) fn header<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split_once(':').filter(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}
