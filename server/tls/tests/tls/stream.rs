//! An encrypted connection behaves like TCP.

use std::{
    future::poll_fn,
    io::{ErrorKind, IoSlice},
    pin::Pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use quorate_consensus::runtime::{Clock, Connection, Disk as _, Open, RealDisk};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite as _, AsyncWriteExt as _},
    net::TcpStream,
    task::JoinSet,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::fixture::{Fixture, connect, sockets};

async fn pair(settings: &str) -> (Connection, Connection) {
    let fixture = Fixture::new();
    let outcome = connect(&fixture.connector(settings), &fixture.acceptor("")).await;
    (outcome.client.unwrap(), outcome.server.unwrap().1)
}

/// A client whose session and socket are accessible, and its server.
async fn open_pair() -> (TlsStream<TcpStream>, Connection) {
    let (fixture, mut roots) = (Fixture::new(), rustls::RootCertStore::empty());
    roots.add(CertificateDer::from_pem_file(fixture.path("ca.crt")).unwrap()).unwrap();
    #[expect(deprecated, reason = "ring is the only provider in the build")]
    let config = rustls::ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
    let ((client, server), acceptor) = (sockets().await, fixture.acceptor(""));
    let client = TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), client);
    let (client, server) = tokio::join!(client, acceptor.accept(server));
    (client.unwrap(), server.unwrap().into_connection().unwrap())
}

fn pattern(length: usize) -> Vec<u8> {
    (0..251).cycle().take(length).collect()
}

/// Reads `expected` with a buffer of `step` bytes.
async fn expect(input: &mut (impl AsyncRead + Unpin), expected: &[u8], step: usize) {
    for part in expected.chunks(step) {
        let mut buffer = vec![0; part.len()];
        Clock::system()
            .timeout(Duration::from_secs(30), input.read_exact(&mut buffer))
            .await
            .unwrap()
            .unwrap();
        assert!(buffer == part);
    }
}

#[tokio::test]
async fn writes_of_any_size_arrive_without_a_flush_at_reads_of_any_size() {
    const SIZES: [usize; 6] = [61, 4096, 4097, 16_384, 16_407, 1 << 20];
    let data = pattern(256 << 10);
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let (mut client, mut server) = pair(&format!("enabled.protocols={protocol}")).await;
        for (write_step, read_step) in SIZES.into_iter().flat_map(|one| SIZES.map(|other| (one, other))) {
            let write = async {
                for part in data.chunks(write_step) {
                    client.write_all(part).await.unwrap();
                }
            };
            tokio::join!(write, expect(&mut server, &data, read_step));
        }
    }
}

#[tokio::test]
async fn single_bytes_and_vectors_survive_a_full_socket() {
    let ((mut client, mut server), data) = (pair("").await, pattern(600_000));
    let write = async {
        for byte in &data[..20_000] {
            client.write_u8(*byte).await.unwrap();
        }
        let mut slices: Vec<_> =
            data[20_000..].chunks(7001).flat_map(|part| [&[], part]).map(IoSlice::new).collect();
        let mut slices = &mut slices[..];
        while !slices.is_empty() {
            let count = client.write_vectored(slices).await.unwrap();
            IoSlice::advance_slices(&mut slices, count);
        }
    };
    tokio::join!(write, expect(&mut server, &data, 50_000));
}

#[tokio::test]
async fn halves_work_in_different_tasks_and_a_dropped_write_half_closes_its_direction() {
    let (mut tasks, (client, server)) = (JoinSet::new(), pair("").await);
    for (connection, sent, received) in [(client, 300_000, 900_000), (server, 900_000, 300_000)] {
        let (mut read, mut write) = connection.into_split();
        tasks.spawn(async move { write.write_all(&pattern(sent)).await.unwrap() });
        tasks.spawn(async move {
            expect(&mut read, &pattern(received), 70_000).await;
            assert_eq!(read.read(&mut [0]).await.unwrap(), 0);
        });
    }
    tasks.join_all().await;
}

#[tokio::test]
async fn a_peer_that_does_not_read_blocks_the_writer_and_an_abandoned_write_is_an_error() {
    let ((mut client, _server), data, mut taken) = (pair("").await, vec![1; 64 << 20], 0);
    while let Poll::Ready(count) =
        poll_fn(|cx| Poll::Ready(Pin::new(&mut client).poll_write(cx, &data))).await
    {
        taken += count.unwrap();
        assert!(taken < 16 << 20);
    }
    assert_eq!(client.write(&[2]).await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn a_part_of_a_file_is_sent_and_a_short_file_is_an_error() {
    let (fixture, data, (mut client, server)) = (Fixture::new(), pattern(500_000), pair("").await);
    fixture.write("segment", &data);
    let file = RealDisk.open(fixture.path("segment").as_ref(), Open::Read).unwrap();
    let (_read, mut write) = server.into_split();
    tokio::join!(write.send_file(&*file, 7, 400_000), expect(&mut client, &data[7..400_007], 99_999))
        .0
        .unwrap();
    assert_eq!(write.send_file(&*file, 499_999, 2).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
}

#[tokio::test]
async fn a_peeked_byte_stays_and_an_end_without_close_notify_is_a_normal_end() {
    let (mut client, mut server) = open_pair().await;
    server.set_user_timeout().unwrap();
    client.write_all(&[7, 8]).await.unwrap();
    client.get_mut().0.shutdown().await.unwrap();
    assert_eq!((server.peek().await.unwrap(), server.peek().await.unwrap()), (Some(7), Some(7)));
    expect(&mut server, &[7, 8], 1).await;
    assert_eq!((server.read(&mut [0; 9000]).await.unwrap(), server.peek().await.unwrap()), (0, None));
    drop(server);
    assert_eq!(client.read(&mut [0]).await.expect("a close_notify"), 0);
}

#[tokio::test]
async fn keys_are_updated_in_both_directions() {
    let (mut client, mut server) = open_pair().await;
    for round in 0..100 {
        client.get_mut().1.refresh_traffic_keys().unwrap();
        client.write_u8(round).await.unwrap();
        expect(&mut server, &[round], 1).await;
        server.write_u8(round).await.unwrap();
        expect(&mut client, &[round], 1).await;
    }
}

#[tokio::test]
async fn a_corrupt_record_fails_every_read_after_the_intact_ones() {
    let ((mut client, mut server), mut buffer) = (open_pair().await, [0; 9000]);
    client.write_all(b"intact").await.unwrap();
    client.get_mut().0.write_all(&[&[23, 3, 3, 0, 40][..], &[0; 40]].concat()).await.unwrap();
    client.write_all(&[1; 5000]).await.unwrap();
    assert_eq!(server.read(&mut buffer).await.unwrap(), 6);
    for _ in 0..2 {
        assert_eq!(server.read(&mut buffer).await.unwrap_err().kind(), ErrorKind::InvalidData);
    }
}

#[tokio::test]
async fn a_connection_outlives_the_event_loop_of_its_handshake() {
    let (fixture, (client, server)) = (Fixture::new(), sockets().await);
    let acceptor = fixture.acceptor("");
    let accepted = tokio::task::spawn_blocking(move || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
            .block_on(acceptor.accept(server))
    });
    let mut client = fixture.connector("").connect(Connection::Tcp(client), "[::1]:1").await.unwrap();
    client.write_all(b"early").await.unwrap();
    expect(&mut accepted.await.unwrap().unwrap().into_connection().unwrap(), b"early", 5).await;
}
