//! A proxy in front of a real etcd that rejects one RPC, as other releases or an overloaded member do.

use std::io;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{Either, Empty};
use hyper::{Request, Response, body::Incoming, client::conn::http2, server, service::Service};
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_consensus::runtime::TaskScope;
use tokio::net::{TcpListener, TcpStream};

/// The gRPC status for all requests whose path ends with `method`.
#[derive(Clone, Copy)]
pub(super) struct Rejection {
    pub(super) method: &'static str,
    pub(super) code: u16,
    pub(super) message: &'static str,
}

/// Returns the address of the proxy, which runs until the test's runtime ends.
pub(super) async fn start(etcd: String, rejection: Rejection) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, tasks) = (listener.local_addr().unwrap().to_string(), TaskScope::single_threaded());
    tasks.clone().spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let etcd = etcd.clone();
            tasks.spawn(async move { drop(serve(stream, etcd, rejection).await) });
        }
    });
    address
}

async fn serve(mut near: TcpStream, etcd: String, rejection: Rejection) -> io::Result<()> {
    let (mut far, mut first) = (TcpStream::connect(etcd).await?, [0]);
    near.peek(&mut first).await?;
    // The preface of HTTP/2 begins with "PRI".
    if first != *b"P" {
        return tokio::io::copy_bidirectional(&mut near, &mut far).await.map(drop);
    }
    let (etcd, upstream) =
        http2::handshake(TokioExecutor::new(), TokioIo::new(far)).await.map_err(io::Error::other)?;
    let downstream = server::conn::http2::Builder::new(TokioExecutor::new())
        .serve_connection(TokioIo::new(near), Forwarder { etcd, rejection });
    let upstream: BoxFuture<'static, hyper::Result<()>> = Box::pin(upstream);
    let downstream: BoxFuture<'static, hyper::Result<()>> = Box::pin(downstream);
    tokio::join!(downstream, upstream).0.map_err(io::Error::other)
}

struct Forwarder {
    etcd: http2::SendRequest<Incoming>,
    rejection: Rejection,
}

impl Service<Request<Incoming>> for Forwarder {
    type Response = Response<Either<Incoming, Empty<Bytes>>>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Self::Response>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        if !request.uri().path().ends_with(self.rejection.method) {
            let response = self.etcd.clone().send_request(request);
            return Box::pin(async move { Ok(response.await?.map(Either::Left)) });
        }
        let response = Response::builder()
            .header("content-type", "application/grpc")
            .header("grpc-status", self.rejection.code)
            .header("grpc-message", self.rejection.message);
        Box::pin(std::future::ready(Ok(response.body(Either::Right(Empty::new())).unwrap())))
    }
}
