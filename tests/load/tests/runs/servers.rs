//! The bare server, and a proxy in front of it that changes responses or terminates TLS.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
    thread,
};

use anyhow::{Context as _, Result, ensure};
use quorate_protocol::{apis::ApiKey, header::read_prefix};
use rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivatePkcs8KeyDer};
use serde_json::Value;

fn command(arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-load"));
    command.args(arguments.split_whitespace());
    command
}

/// Returns the lines of a run, or its status and error message.
pub(crate) fn lines(arguments: &str) -> Result<Vec<Value>> {
    let output = command(arguments).output()?;
    ensure!(output.status.success(), "{}: {}", output.status, String::from_utf8(output.stderr)?);
    String::from_utf8(output.stdout)?.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

pub(crate) fn run(address: SocketAddr, arguments: &str) -> Result<Value> {
    lines(&format!("{arguments} --topic t --address {address}"))?.pop().context("no output")
}

/// Gets the key, the request and the response, which begin with their headers. An emptied response is not sent.
type Hook = fn(ApiKey, &[u8], &mut Vec<u8>);

pub(crate) struct Server {
    pub(crate) process: Child,
    pub(crate) address: SocketAddr,
}

impl Server {
    pub(crate) fn start(writes: &str) -> Result<Self> {
        let mut command = command(&format!("limit --address 127.0.0.1:0 --partitions 5 --writes {writes}"));
        let mut process =
            command.args(["--directory", env!("CARGO_TARGET_TMPDIR")]).stdout(Stdio::piped()).spawn()?;
        let line = BufReader::new(process.stdout.take().context("a pipe")?)
            .lines()
            .next()
            .context("no output")??;
        let line: Value = serde_json::from_str(&line)?;
        Ok(Self {
            process,
            address: line.get("address").and_then(Value::as_str).context("no address")?.parse()?,
        })
    }

    pub(crate) fn proxy(&self, tls: Option<Arc<ServerConfig>>, hook: Hook) -> Result<SocketAddr> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let proxy = Proxy { address: listener.local_addr()?, server: self.address, hook };
        thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let tls = tls.clone();
                thread::spawn(move || proxy.accept(client, tls));
            }
        });
        Ok(proxy.address)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Generates a certificate, and writes it to `file`.
pub(crate) fn self_signed(file: &Path) -> Result<Arc<ServerConfig>> {
    let generated = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    fs::write(file, generated.cert.pem())?;
    let key = PrivatePkcs8KeyDer::from(generated.signing_key.serialize_der()).into();
    #[expect(deprecated, reason = "ring is the only provider in the build")]
    let builder = ServerConfig::builder();
    Ok(builder.with_no_client_auth().with_single_cert(vec![generated.cert.into()], key)?.into())
}

#[derive(Clone, Copy)]
struct Proxy {
    address: SocketAddr,
    server: SocketAddr,
    hook: Hook,
}

impl Proxy {
    fn accept(self, client: TcpStream, tls: Option<Arc<ServerConfig>>) -> Result<()> {
        client.set_nodelay(true)?;
        match tls {
            Some(config) => self.relay(StreamOwned::new(ServerConnection::new(config)?, client)),
            None => self.relay(client),
        }
    }

    fn relay(self, mut client: impl Read + Write) -> Result<()> {
        let mut server = TcpStream::connect(self.server)?;
        server.set_nodelay(true)?;
        loop {
            let request = read_frame(&mut client)?;
            write_frame(&mut server, &request)?;
            let (key, mut response) = (read_prefix(&request)?.key, read_frame(&mut server)?);
            if key == ApiKey::METADATA {
                // The port of the only broker.
                response.splice(26..28, self.address.port().to_be_bytes());
            }
            (self.hook)(key, &request, &mut response);
            if !response.is_empty() {
                write_frame(&mut client, &response)?;
            }
        }
    }
}

fn read_frame(stream: &mut dyn Read) -> Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame)?;
    Ok(frame)
}

/// Writes in pieces, so that the reader gets partial frames.
fn write_frame(stream: &mut dyn Write, frame: &[u8]) -> Result<()> {
    for piece in u32::try_from(frame.len())?.to_be_bytes().chunks(3).chain(frame.chunks(70_001)) {
        stream.write_all(piece)?;
    }
    Ok(stream.flush()?)
}
