use bytes::BufMut as _;
use tokio::io::{AsyncReadExt as _, DuplexStream};

use super::*;
use crate::{
    bodies::{MetadataRequest, MetadataResponse},
    primitives::Reader,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

fn pair() -> (Client, DuplexStream) {
    let (near, far) = tokio::io::duplex(4096);
    let tasks = TaskScope::single_threaded();
    (Client::over(Connection::Memory(near), &tasks, Clock::system(), ("test", "me")), far)
}

/// Reads one request and returns its correlation id.
async fn read_request(far: &mut DuplexStream) -> i32 {
    let mut frame = vec![0; usize::try_from(far.read_i32().await.unwrap()).unwrap()];
    far.read_exact(&mut frame).await.unwrap();
    let (header, _) = header::decode_request(&mut Reader::new(&frame)).unwrap();
    assert_eq!(header.client_id, Some(&b"me"[..]));
    header.correlation_id
}

async fn respond(far: &mut DuplexStream, correlation_id: i32, controller: i32) {
    let mut frame = BytesMut::zeroed(4);
    header::write_response(&mut frame, correlation_id, true, &InternalFields::default());
    let body = MetadataResponse::default().with_controller_id(controller.into());
    bodies::encode(&mut frame, &body, ApiKey::METADATA, 13).unwrap();
    let length = i32::try_from(frame.len() - 4).unwrap();
    frame[..4].as_mut().put_i32(length);
    far.write_all(&frame).await.unwrap();
}

#[tokio::test]
async fn pipelined_requests_receive_their_own_responses_in_any_order() {
    let (client, mut far) = pair();
    let request = MetadataRequest::default();
    for order in [[0, 1], [1, 0]] {
        let server = async {
            let responses = [(read_request(&mut far).await, 1), (read_request(&mut far).await, 2)];
            for (correlation_id, controller) in order.map(|at| responses[at]) {
                respond(&mut far, correlation_id, controller).await;
            }
        };
        let (one, two, ()) = tokio::join!(
            client.call(&request, REQUEST_TIMEOUT),
            client.call(&request, REQUEST_TIMEOUT),
            server
        );
        assert_eq!((one.unwrap().controller_id.0, two.unwrap().controller_id.0), (1, 2));
    }
}

#[tokio::test]
async fn a_closed_connection_fails_all_waiting_requests() {
    let (client, mut far) = pair();
    let request = MetadataRequest::default();
    let server = async {
        read_request(&mut far).await;
        drop(far);
    };
    let (one, two, ()) =
        tokio::join!(client.call(&request, REQUEST_TIMEOUT), client.call(&request, REQUEST_TIMEOUT), server);
    assert!(matches!(one, Err(ClientError::Closed(_))));
    assert!(matches!(two, Err(ClientError::Closed(_))));
    assert!(matches!(client.call(&request, REQUEST_TIMEOUT).await, Err(ClientError::Closed(_))));
}

#[tokio::test]
async fn a_wrong_correlation_id_closes_the_connection() {
    let (client, mut far) = pair();
    let request = MetadataRequest::default();
    let server = async {
        let correlation_id = read_request(&mut far).await;
        respond(&mut far, correlation_id + 1, 1).await;
        far
    };
    let (one, _far) = tokio::join!(client.call(&request, REQUEST_TIMEOUT), server);
    assert!(matches!(one, Err(ClientError::Closed(_))));
}

#[tokio::test(start_paused = true)]
async fn a_missing_response_is_a_timeout() {
    let (client, mut far) = pair();
    let request = MetadataRequest::default();
    let server = async {
        read_request(&mut far).await;
        far
    };
    let (one, _far) = tokio::join!(client.call(&request, REQUEST_TIMEOUT), server);
    assert!(matches!(one, Err(ClientError::Timeout(_))));
}

#[tokio::test]
async fn dropping_the_client_closes_the_connection() {
    let (client, mut far) = pair();
    drop(client);
    assert_eq!(far.read(&mut [0; 1]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_task_scope_ends_while_a_client_still_exists() {
    let (near, _far) = tokio::io::duplex(4096);
    let tasks = TaskScope::single_threaded();
    let client = Client::over(Connection::Memory(near), &tasks, Clock::system(), ("test", "me"));
    let request = MetadataRequest::default();
    let clock = Clock::system();
    let (response, stopped) =
        tokio::join!(client.call(&request, REQUEST_TIMEOUT), clock.timeout(REQUEST_TIMEOUT, tasks.stop()));
    assert!(matches!(response, Err(ClientError::Closed(_))), "{response:?}");
    stopped.unwrap();
    assert!(client.is_closed());
}
