//! A proxy that delays both directions of its connections, and does not limit their bandwidth.

use std::{
    io::{self, Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

const ONE_WAY: Duration = Duration::from_millis(15);
const READ_BYTES: usize = 256 << 10;
/// The reads of one direction that wait for their time.
const READS_MAX: usize = 1024;

/// Stops accepting connections on drop.
pub(super) struct DelayingProxy {
    port: u16,
    is_stopped: Arc<AtomicBool>,
}

impl DelayingProxy {
    /// Both ports are on loopback.
    pub(super) fn start(port: u16, server_port: u16) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("the port of the proxy");
        let proxy = Self { port, is_stopped: Arc::default() };
        let is_stopped = Arc::clone(&proxy.is_stopped);
        thread::spawn(move || {
            for client in listener.incoming().take_while(|_| !is_stopped.load(Relaxed)).flatten() {
                // A client connects again if its server has not started yet.
                let _ = connect(client, server_port);
            }
        });
        proxy
    }
}

impl Drop for DelayingProxy {
    fn drop(&mut self) {
        self.is_stopped.store(true, Relaxed);
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn connect(client: TcpStream, server_port: u16) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", server_port))?;
    relay(client.try_clone()?, server.try_clone()?)?;
    relay(server, client)
}

fn relay(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, reads) = mpsc::sync_channel::<(Instant, Vec<u8>)>(READS_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(length @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now() + ONE_WAY, buffer[..length].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let _ = reads.iter().try_for_each(|(due, bytes)| {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            to.write_all(&bytes)
        });
        let _ = to.shutdown(Shutdown::Both);
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use quorate_tests::cluster::free_ports;

    use super::*;

    /// A slow machine cannot break a lower bound.
    #[test]
    fn an_echo_takes_at_least_the_round_trip() {
        let port = free_ports(2);
        let server = TcpListener::bind(("127.0.0.1", port + 1)).unwrap();
        let _proxy = DelayingProxy::start(port, port + 1);
        let (mut client, mut echo) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), [0; 4]);
        let (mut accepted, begun) = (server.accept().unwrap().0, Instant::now());
        client.write_all(b"ping").unwrap();
        accepted.read_exact(&mut echo).unwrap();
        accepted.write_all(&echo).unwrap();
        drop(accepted);
        assert_eq!(io::read_to_string(client).unwrap(), "ping");
        assert!(begun.elapsed() >= 2 * ONE_WAY);
    }
}
