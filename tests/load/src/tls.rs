//! TLS on a socket that may be non-blocking. Unlike in `rustls::Stream`, a blocked write does not delay reads.

use std::{
    io::{self, BufReader, ErrorKind, IoSlice, Read, Write},
    net::TcpStream,
    path::Path,
    sync::Arc,
};

use anyhow::{Context as _, Result, ensure};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject as _},
};

/// The size of reads and writes. By itself rustls reads 4 KiB at a time.
const BUFFER_BYTES: usize = 256 << 10;

pub(crate) fn trusting(authorities: &Path) -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(authorities)? {
        roots.add(certificate?)?;
    }
    ensure!(!roots.is_empty(), "the file has no certificate");
    #[expect(deprecated, reason = "ring lacks only post-quantum key exchange")]
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    Ok(builder
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth()
        .into())
}

pub(crate) struct TlsStream {
    session: ClientConnection,
    socket: BufReader<TcpStream>,
}

impl TlsStream {
    pub(crate) fn connect(mut socket: TcpStream, address: &str, config: Arc<ClientConfig>) -> Result<Self> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
        let mut session = ClientConnection::new(config, ServerName::try_from(host.to_owned())?)?;
        session.set_buffer_limit(Some(BUFFER_BYTES));
        while session.is_handshaking() {
            session.complete_io(&mut socket).context("the TLS handshake failed")?;
        }
        Ok(Self { session, socket: BufReader::with_capacity(BUFFER_BYTES, socket) })
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        self.socket.get_ref()
    }
}

impl Read for TlsStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.session.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                read => return read,
            }
            self.session.read_tls(&mut self.socket)?;
            self.session.process_new_packets().map_err(io::Error::other)?;
        }
    }
}

impl Write for TlsStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.flush()?;
        self.session.writer().write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.session.wants_write() {
            self.session.write_tls(self.socket.get_mut())?;
        }
        Ok(())
    }
}
