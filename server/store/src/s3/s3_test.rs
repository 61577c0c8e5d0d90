//! The adapter against servers on loopback whose responses are scripted. Every endpoint and every issuer is such a server.

use std::{collections::BTreeMap, fs, net::TcpStream, sync::Arc, time::Duration};

use object_store::client::{HttpRequestBody, HttpService as _};
use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Connection, TaskScope};
use quorate_security::{Properties, Secret};
use quorate_tiered::store::StoreErrorKind::{
    ConditionFailed, Invalid, NotFound, Rejected, Throttled, Unavailable,
};
use quorate_tls::{Acceptor, Authentication, Authority, Validity};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpSocket},
};
use tower::ServiceExt as _;

use super::{connections::Connections, origin::Origin, *};
use crate::{StoreConfig, config::Place};

const STATIC: &str = "credentials=static s3.access.key.id=id s3.secret.access.key=hunter2";
const JSON_KEYS: &str =
    r#"{"AccessKeyId":"issued","SecretAccessKey":"s","Token":"session","Expiration":"2999-01-01T00:00:00Z"}"#;

struct Server {
    url: String,
    /// The heads of the requests, in lower case.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// Sends the responses in order, and closes a connection after its last one or one that is cut short.
    async fn start(responses: &[String], tls: Option<Acceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url =
            format!("http{}://{}", if tls.is_some() { "s" } else { "" }, listener.local_addr().unwrap());
        let (requests, mut responses) = (Arc::new(Mutex::new(Vec::new())), Vec::from(responses).into_iter());
        let seen = requests.clone();
        TaskScope::threaded().spawn(async move {
            loop {
                let socket = listener.accept().await.unwrap().0;
                let connection = match &tls {
                    None => Some(Connection::Tcp(socket)),
                    Some(tls) => tls
                        .accept(socket.into_std().unwrap())
                        .await
                        .ok()
                        .map(|tls| tls.into_connection().unwrap()),
                };
                if let Some(connection) = connection {
                    serve(connection, &mut responses, &seen).await;
                }
            }
        });
        Self { url, requests }
    }

    fn store(&self, configs: &str, variables: &[(&str, &str)]) -> Result<S3Store, String> {
        S3Store::open(&config(&format!("s3.endpoint={} {configs}", self.url), variables))
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }
}

async fn serve(
    connection: Connection,
    responses: &mut impl Iterator<Item = String>,
    seen: &Mutex<Vec<String>>,
) {
    let mut stream = BufReader::new(connection);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await.unwrap_or(0) == 0 {
                return;
            }
        }
        let head = head.to_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        stream.read_exact(&mut vec![0; length.unwrap_or(0)]).await.unwrap();
        seen.lock().push(head);
        let Some(response) = responses.next() else { return };
        if stream.write_all(response.as_bytes()).await.is_err() || response.contains("connection: close") {
            return;
        }
    }
}

fn config(configs: &str, variables: &[(&str, &str)]) -> S3Config {
    let pairs = ["url=s3://bucket/a/b/"]
        .into_iter()
        .chain(configs.split(' '))
        .filter_map(|pair| pair.split_once('='));
    let properties: Properties = pairs.map(|(key, value)| (format!("quorate.tiered.{key}"), value)).collect();
    let variables =
        BTreeMap::from_iter(variables.iter().map(|(name, value)| ((*name).to_owned(), Secret::new(*value))));
    match StoreConfig::read(&properties, &variables).unwrap().unwrap().0 {
        Place::S3(config) => *config,
        Place::Directory(_) => unreachable!(),
    }
}

fn response(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} \r\netag: \"tag\"\r\ncontent-length: {}\r\n{headers}\r\n{body}", body.len())
}

fn failure(status: u16, code: &str) -> String {
    response(
        status,
        "",
        &format!("<Error><Code>{code}</Code><Message>a\nb</Message><Token-0>hunter2</Token-0></Error>"),
    )
}

#[tokio::test]
async fn each_failure_has_its_kind_and_remedy_and_is_sent_once() {
    let cases = [
        ("get", failure(404, "NoSuchKey"), NotFound, "NoSuchKey (a b)"),
        ("get", failure(404, "NoSuchBucket"), Rejected, "create the bucket"),
        ("get", response(404, "", "<html>"), Rejected, "no response of an S3 store"),
        ("get", failure(403, "AccessDenied"), Rejected, "s3:ListBucket"),
        ("get", failure(403, "InvalidAccessKeyId"), Rejected, "access key id"),
        ("get", failure(403, "SignatureDoesNotMatch"), Rejected, "secret access key"),
        ("get", failure(403, "RequestTimeTooSkewed"), Rejected, "clocks"),
        ("get", failure(400, "ExpiredToken"), Rejected, "not renewed"),
        ("get", response(301, "x-amz-bucket-region: eu-west-1\r\n", ""), Rejected, "s3.region=eu-west-1"),
        ("get", response(307, "location: /elsewhere\r\n", ""), Rejected, "not followed"),
        ("get", failure(503, "SlowDown"), Throttled, "SlowDown"),
        ("get", failure(500, "InternalError"), Unavailable, "HTTP 500"),
        (
            "get",
            "HTTP/1.1 200 \r\nconnection: close\r\ncontent-length: 5\r\n\r\nab".into(),
            Unavailable,
            "no response",
        ),
        (
            "get",
            "HTTP/1.1 200 \r\nconnection: close\r\ncontent-length: 99999999999\r\n\r\n".into(),
            Invalid,
            "exceeds",
        ),
        ("get", "HTTP/1.1 200 \r\nconnection: close\r\n\r\nmore than ten bytes".into(), Invalid, "exceeds"),
        ("range", failure(416, "InvalidRange"), Invalid, "416"),
        ("range", response(206, "content-range: bytes 2-3/4\r\n", "cd"), Invalid, "lacks the bytes"),
        ("replace", failure(412, "PreconditionFailed"), ConditionFailed, "412"),
        ("replace", failure(409, "ConditionalRequestConflict"), ConditionFailed, "409"),
        ("replace", failure(404, "NoSuchKey"), ConditionFailed, "404"),
        ("replace", failure(404, "NoSuchBucket"), Rejected, "NoSuchBucket"),
        ("replace", failure(400, "RequestTimeout"), Unavailable, "RequestTimeout"),
        ("replace", failure(501, "NotImplemented"), Rejected, "If-Match"),
        ("complete", failure(200, "InternalError"), Unavailable, "InternalError"),
        ("complete", failure(404, "NoSuchUpload"), NotFound, "NoSuchUpload"),
        ("complete", failure(400, "InvalidPart"), Invalid, "InvalidPart"),
        ("delete", failure(409, "OperationAborted"), Unavailable, "409"),
        ("delete", failure(404, "NoSuchBucket"), Rejected, "NoSuchBucket"),
        ("list", failure(404, "NoSuchBucket"), Rejected, "NoSuchBucket"),
        ("list", response(200, "", "<html>a web page</html>"), Rejected, "no response of an S3 store"),
    ];
    let server = Server::start(&cases.clone().map(|case| case.1), None).await;
    let store = server.store(STATIC, &[]).unwrap();
    for (sent, (operation, response, kind, text)) in cases.into_iter().enumerate() {
        let error = match operation {
            "get" => store.get("k", 10).await.unwrap_err(),
            "range" => store.get_range("k", 2..6).await.unwrap_err(),
            "replace" => store.put("k", "x".into(), Condition::Matches("v".into())).await.unwrap_err(),
            "complete" => store.complete_upload("k", "u", vec!["p".into()]).await.unwrap_err(),
            "delete" => store.delete("k").await.unwrap_err(),
            _ => store.list("", Depth::All, None).await.unwrap_err(),
        };
        assert!(error.kind == kind && error.message.contains(text), "{response}: {error:?}");
        assert!(!error.message.contains("hunter2"), "{error}");
        assert_eq!(server.requests().len(), sent + 1, "{response}");
    }
}

#[tokio::test]
async fn a_listing_is_relative_to_the_prefix_and_continues_with_its_token() {
    let object = |key| {
        format!(
            "<Contents><Key>{key}</Key><Size>1</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"
        )
    };
    let page = format!(
        "<ListBucketResult>{}{}<CommonPrefixes><Prefix>a/b/t/y/</Prefix></CommonPrefixes>\
         <NextContinuationToken>next</NextContinuationToken></ListBucketResult>",
        object("a/b/t/"),
        object("a/b/t/x")
    );
    let server = Server::start(&[response(200, "", &page)], None).await;
    let page = server.store(STATIC, &[]).unwrap().list("t/", Depth::Children, Some("first")).await.unwrap();
    assert_eq!(
        (page.keys, page.prefixes, page.next),
        (vec!["t/x".into()], vec!["t/y/".into()], Some("next".into()))
    );
    let query =
        "/bucket?continuation-token=first&delimiter=%2f&list-type=2&prefix=a%2fb%2ft%2f&max-keys=1000 ";
    assert!(server.requests()[0].contains(query), "{:?}", server.requests());
}

#[tokio::test]
async fn tls_needs_the_configured_ca_and_carries_a_part() {
    let authority = Authority::generate("ca", Validity::days(1)).unwrap();
    let key_store = authority.issue_node("store", &["127.0.0.1"], Validity::days(1)).unwrap().key_store();
    let dir = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let properties = Properties::from_iter([("ssl.keystore.location", write("store", key_store.expose()))]);
    let tls = Acceptor::read(&properties, Authentication::Sasl).unwrap();
    let server = Server::start(&[response(200, "", "")], Some(tls)).await;
    let put = async |ca: &Authority| {
        let ca = write("ca", &ca.pem().certificate);
        let store =
            server.store(&format!("{STATIC} s3.ca.file={ca} s3.encryption=sse-kms s3.kms.key.id=k1"), &[]);
        store.unwrap().put("k", vec![7; 8 << 20].into(), Condition::Absent).await
    };
    let error = put(&Authority::generate("other", Validity::days(1)).unwrap()).await.unwrap_err();
    assert!(error.message.contains("quorate.tiered.s3.ca.file"), "{error}");
    assert_eq!(put(&authority).await.unwrap(), "\"tag\"");
    for part in ["put /bucket/a/b/k ", "if-none-match: *", "encryption: aws:kms", "kms-key-id: k1"] {
        assert!(server.requests()[0].contains(part), "{part}: {:?}", server.requests());
    }
}

#[tokio::test]
async fn each_source_with_a_role_signs_with_the_keys_of_its_issuer() {
    let token = tempfile::NamedTempFile::new().unwrap();
    fs::write(token.path(), "hunter2").unwrap();
    let file = token.path().to_str().unwrap();
    let role = "<R><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>issued</AccessKeyId><SecretAccessKey>s\
        </SecretAccessKey><SessionToken>session</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials>\
        </AssumeRoleWithWebIdentityResult></R>";
    for (source, bodies) in [
        ("web-identity", &[role][..]),
        ("container", &[JSON_KEYS]),
        ("instance", &["token", "role", JSON_KEYS]),
    ] {
        let issued = bodies.iter().map(|body| response(200, "", body));
        let issuer =
            Server::start(&Vec::from_iter([failure(404, "NoSuchKey")].into_iter().chain(issued)), None).await;
        let server = Server::start(&[response(200, "", "x"), response(200, "", "x")], None).await;
        let sts = if source == "web-identity" { issuer.url.as_str() } else { "" };
        let variables = [
            ("AWS_ROLE_ARN", "arn"),
            ("AWS_WEB_IDENTITY_TOKEN_FILE", file),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &issuer.url),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &issuer.url),
        ];
        let config = config(
            &format!("credentials={source} s3.endpoint={} s3.sts.endpoint={sts}", server.url),
            &variables,
        );
        // No request is sent unless the transport permits only this test's servers.
        assert_eq!(credentials::configure(&config).unwrap().1, Origin::parse(&issuer.url));
        let store = S3Store::open(&config).unwrap();
        let error = store.get("k", 1).await.unwrap_err();
        assert!(error.kind == Rejected && !error.message.contains("hunter2"), "{source}: {error:?}");
        for sent in 0..2 {
            store.get("k", 1).await.unwrap();
            let request = &server.requests()[sent];
            assert!(
                request.contains("credential=issued/") && request.contains("security-token: session"),
                "{request}"
            );
        }
        assert_eq!(issuer.requests().len(), 1 + bodies.len(), "{source}");
    }
}

#[tokio::test]
async fn credentials_that_are_not_renewed_serve_until_the_store_rejects_them() {
    // The library renews such credentials for each request.
    let keys = JSON_KEYS.replace("2999", "2001");
    let issued = ["token", "role", &keys].map(|body| response(200, "", body));
    let issuer =
        Server::start(&[&issued[..], &[failure(500, "Down"), failure(500, "Down")]].concat(), None).await;
    let server =
        Server::start(&[response(200, "", "x"), response(200, "", "x"), failure(400, "ExpiredToken")], None)
            .await;
    let store =
        server.store("credentials=instance", &[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &issuer.url)]).unwrap();
    for _ in 0..2 {
        store.get("k", 1).await.unwrap();
    }
    let error = store.get("k", 1).await.unwrap_err();
    assert!(error.message.contains("no credentials were issued: HTTP 500 Down"), "{error}");
}

#[tokio::test]
async fn writes_have_checksums_once_the_store_has_refused_one_without() {
    let refusal = failure(400, "InvalidRequest");
    let server = Server::start(&[refusal.clone(), response(200, "", ""), refusal], None).await;
    let store = server.store(STATIC, &[]).unwrap();
    for expected in [Some(Throttled), None, Some(Rejected)] {
        assert_eq!(store.put("k", "x".into(), Condition::None).await.err().map(|error| error.kind), expected);
    }
    let checksums = server.requests().into_iter().map(|request| request.contains("x-amz-checksum-sha256: "));
    assert_eq!(Vec::from_iter(checksums), [false, true, true]);
}

#[tokio::test]
async fn a_proxy_forwards_plain_requests_and_is_asked_for_a_tunnel_for_tls() {
    let (proxy, store) = (
        Server::start(&[response(200, "connection: close\r\n", "x"), response(407, "", "")], None).await,
        Server::start(&[], None).await,
    );
    let get = async |endpoint: &str| {
        let configs = format!("{STATIC} s3.endpoint={endpoint} s3.proxy={} s3.proxy.login=a:b", proxy.url);
        S3Store::open(&config(&configs, &[])).unwrap().get("k", 1).await
    };
    assert_eq!(get(&store.url).await.unwrap().bytes, "x");
    let error = get(&store.url.replace("http:", "https:")).await.unwrap_err();
    assert!(
        error.message.contains("s3.proxy has failed") && error.message.contains("authorization"),
        "{error}"
    );
    let lines =
        [format!("get {}/bucket/a/b/k ", store.url), format!("connect {} ", &store.url["http://".len()..])];
    for (request, line) in proxy.requests().iter().zip(lines) {
        assert!(
            request.starts_with(&line) && request.contains("proxy-authorization: basic ytpi"),
            "{request}"
        );
    }
    assert_eq!((proxy.requests().len(), store.requests().len()), (2, 0));
}

#[test]
fn an_incomplete_source_is_an_error_and_keys_have_no_issuer() {
    let issuer =
        |configs, variables| credentials::configure(&config(configs, variables)).map(|(_, issuer)| issuer);
    let keys = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "s")];
    assert_eq!((issuer(STATIC, &[]), issuer("credentials=environment", &keys)), (Ok(None), Ok(None)));
    for (configs, variables, expected) in [
        ("credentials=static s3.access.key.id=id s3.secret.file=/missing", &keys[..], "cannot be read"),
        ("credentials=environment", &keys[..1], "AWS_SECRET_ACCESS_KEY is not set"),
        ("credentials=web-identity", &keys, "AWS_ROLE_ARN"),
        ("credentials=web-identity s3.role.arn=r s3.token.file=/missing", &keys, "cannot be read"),
        ("credentials=container", &keys, "AWS_CONTAINER_CREDENTIALS_FULL_URI"),
    ] {
        let error = issuer(configs, variables).unwrap_err();
        assert!(error.contains(expected), "{configs}: {error}");
    }
}

#[tokio::test]
async fn the_transport_refuses_every_other_server() {
    let responses = [response(200, "", "")];
    let (store, other) = (Server::start(&responses, None).await, Server::start(&responses, None).await);
    let transport =
        Transport::new(&config(&format!("{STATIC} s3.endpoint={}", store.url), &[]), None).unwrap();
    let is_sent = async |server: &Server, header| {
        let request = hyper::Request::get(&server.url).header(header, "0").body(HttpRequestBody::empty());
        transport.call(request.unwrap()).await.is_ok()
    };
    let (signed, unsigned) = ("x-amz-content-sha256", "x-other");
    assert!(
        !is_sent(&other, signed).await
            && !is_sent(&other, unsigned).await
            && !is_sent(&store, unsigned).await
    );
    assert!(is_sent(&store, signed).await);
    assert_eq!((store.requests().len(), other.requests().len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn an_address_that_does_not_answer_is_given_up_before_the_request_times_out() {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(0).unwrap();
    let address = listener.local_addr().unwrap();
    // A listener whose queue is full drops further attempts.
    let connect = || TcpStream::connect_timeout(&address, Duration::from_millis(50)).ok();
    let _queued = Vec::from_iter(std::iter::from_fn(connect).take(200));
    let open =
        Connections::new(false, None, None).unwrap().oneshot(format!("http://{address}").parse().unwrap());
    assert!(matches!(Clock::system().timeout(Duration::from_secs(9), open).await, Ok(Err(_))));
}

#[test]
fn the_server_follows_from_region_bucket_and_endpoint() {
    for (configs, origin, is_path_style) in [
        ("s3.region=eu-west-1", "https://bucket.s3.eu-west-1.amazonaws.com", false),
        ("s3.region=cn-north-1", "https://bucket.s3.cn-north-1.amazonaws.com.cn", false),
        ("url=s3://with.dot", "https://s3.us-east-1.amazonaws.com", true),
        ("s3.endpoint=HTTPS://Store.example:443/", "https://store.example", true),
        ("s3.endpoint=http://[::1]:9000", "http://[::1]:9000", true),
        (
            "s3.endpoint=http://store.example:9000 s3.path.style=false",
            "http://bucket.store.example:9000",
            false,
        ),
    ] {
        let config = config(&format!("{STATIC} {configs}"), &[]);
        assert_eq!((config.origin.to_string().as_str(), config.is_path_style), (origin, is_path_style));
    }
    for url in [
        "store:9000",
        "ftp://store",
        "http://a:b@store",
        "http://store:99999",
        "http://store/path",
        "http://store?a",
    ] {
        assert_eq!(Origin::parse(url), None, "{url}");
    }
}
