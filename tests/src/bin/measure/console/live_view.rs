//! Reads the server-sent events of a page. A browser would take its CPU time from the brokers.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::{Shutdown, TcpStream},
    thread::{self, JoinHandle},
};

pub(super) struct LiveView {
    socket: TcpStream,
    reader: JoinHandle<()>,
}

impl LiveView {
    /// Waits for the first update.
    pub(super) fn open(port: u16, path: &'static str) -> Self {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        // A response to HTTP/1.0 has no chunks.
        let request = format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n");
        socket.write_all(request.as_bytes()).expect("a request");
        let mut lines = BufReader::new(socket.try_clone().expect("a second handle"))
            .lines()
            .map_while(Result::ok)
            .inspect(move |line| assert_ne!(line, "event: problem", "{path}"));
        assert!(lines.any(|line| line == "event: tick" || line == "event: sample"), "{path} sends no update");
        Self { socket, reader: thread::spawn(|| lines.for_each(drop)) }
    }

    /// Panics if the view has failed, because it has then cost too little.
    pub(super) fn close(self) {
        assert!(!self.reader.is_finished(), "a stream has ended");
        self.socket.shutdown(Shutdown::Both).expect("an open socket");
        self.reader.join().expect("a stream without problems");
    }
}
