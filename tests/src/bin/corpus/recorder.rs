//! A proxy that keeps the first and the longest request of each source, API and version.

use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{bodies::MetadataRequest, client::Client, header};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream, tcp},
};

use crate::TIMEOUT;

/// The topic of all clients. The corpus has `{topic}` in place of its id.
pub(crate) const TOPIC: &str = "topic";
/// Longer requests are not kept.
const FRAME_BYTES_MAX: usize = 400;
/// Key, version and correlation id.
const PREFIX_BYTES: usize = 8;

pub(crate) struct Recorder {
    pub(crate) address: SocketAddr,
    recording: Arc<Mutex<Recording>>,
    _runtime: tokio::runtime::Runtime,
}

#[derive(Default)]
struct Recording {
    source: String,
    /// The first and the longest request, in hexadecimal, by key, version and source.
    requests: BTreeMap<(i16, i16, String), [String; 2]>,
}

impl Recorder {
    pub(crate) fn start(broker: String) -> Self {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let (address, recording) = (listener.local_addr().expect("an address"), Arc::default());
        runtime.spawn(accept(listener, broker, Arc::clone(&recording)));
        Self { address, recording, _runtime: runtime }
    }

    /// Names the client of the following requests.
    pub(crate) fn set_source(&self, source: &str) {
        source.clone_into(&mut self.recording.lock().source);
    }

    pub(crate) fn corpus(&self) -> String {
        let recording = self.recording.lock();
        let mut lines = BTreeMap::new();
        for ((key, version, source), requests) in &recording.requests {
            for request in requests {
                lines.insert((key, version, request), format!("{key} {version} {source} {request}\n"));
            }
        }
        let comment =
            "# Written by `make corpus`: key, version, source, and the request after its correlation id.\n";
        comment.to_owned() + &lines.into_values().collect::<String>()
    }
}

async fn accept(listener: TcpListener, broker: String, recording: Arc<Mutex<Recording>>) {
    let runtime = Runtime::real();
    loop {
        let (connection, _) = listener.accept().await.expect("a connection");
        let client = Client::connect(&runtime, &broker, "recorder", TIMEOUT).await.expect("the broker");
        #[expect(clippy::disallowed_methods, reason = "ends with its connection")]
        tokio::spawn(relay(connection, client, recording.clone()));
    }
}

/// Ends when either side closes its connection.
async fn relay(
    mut connection: TcpStream,
    broker: Client,
    recording: Arc<Mutex<Recording>>,
) -> io::Result<()> {
    let mut upstream = TcpStream::connect(broker.endpoint()).await?;
    upstream.set_nodelay(true)?;
    let (requests, mut to_client) = connection.split();
    let (mut responses, to_broker) = upstream.split();
    tokio::select! {
        ended = record(requests, to_broker, &broker, &recording) => ended,
        ended = tokio::io::copy(&mut responses, &mut to_client) => ended.map(drop),
    }
}

async fn record(
    mut requests: tcp::ReadHalf<'_>,
    mut to_broker: tcp::WriteHalf<'_>,
    broker: &Client,
    recording: &Mutex<Recording>,
) -> io::Result<()> {
    loop {
        let length = requests.read_u32().await?;
        let mut frame = vec![0; length as usize];
        requests.read_exact(&mut frame).await?;
        if frame.len() <= FRAME_BYTES_MAX {
            let topic_id = topic_id(broker).await;
            recording.lock().add(&frame, topic_id.as_deref());
        }
        to_broker.write_u32(length).await?;
        to_broker.write_all(&frame).await?;
    }
}

/// The present id in hexadecimal: the scenarios create the topic many times.
async fn topic_id(broker: &Client) -> Option<String> {
    let metadata =
        broker.call(&MetadataRequest::default().with_topics(None), TIMEOUT).await.expect("metadata");
    let mut topics = metadata.topics.iter();
    let topic = topics.find(|topic| topic.name.as_ref().is_some_and(|name| name.as_str() == TOPIC))?;
    Some(topic.topic_id.simple().to_string())
}

impl Recording {
    fn add(&mut self, frame: &[u8], topic_id: Option<&str>) {
        let prefix = header::read_prefix(frame).expect("a request");
        let mut request: String = frame.iter().skip(PREFIX_BYTES).map(|byte| format!("{byte:02x}")).collect();
        if let Some(id) = topic_id {
            request = request.replace(id, "{topic}");
        }
        let entry = self.requests.entry((prefix.key.0, prefix.version, self.source.clone()));
        let [_, longest] = entry.or_insert_with(|| [request.clone(), String::new()]);
        if request.len() > longest.len() {
            *longest = request;
        }
    }
}
