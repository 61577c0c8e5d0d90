//! Requests to an identity provider on loopback, or to a file.

use std::{fs, time::Duration};

use quorate_consensus::runtime::{Clock, Connection, TaskScope};
use quorate_security::{
    Properties, Secret,
    jaas::Module,
    sasl::{ListenerSettings, oauth::JWKS_URL_KEY},
};
use quorate_tls::{Acceptor, Authentication, Authority, Validity};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
    sync::mpsc,
};

use crate::{KeyFetcher, endpoint::Endpoint, token_source::TokenSource};

/// Sends `response` on every connection and leaves it open. Returns the URL and the requests.
async fn provider(response: String, tls: Option<Acceptor>) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let scheme = if tls.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{}/path?key=swordfish", listener.local_addr().unwrap());
    let (requests, received) = mpsc::channel(16);
    TaskScope::threaded().spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut connection = if let Some(tls) = &tls {
                let Ok(accepted) = tls.accept(stream.into_std().unwrap()).await else { continue };
                accepted.into_connection().unwrap()
            } else {
                Connection::Tcp(stream)
            };
            let mut request = Vec::with_capacity(4096);
            connection.read_buf(&mut request).await.unwrap();
            drop(requests.try_send(String::from_utf8(request).unwrap()));
            drop(connection.write_all(response.as_bytes()).await);
            drop(connection.read_u8().await);
        }
    });
    (url, received)
}

fn ok(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

async fn fetch(url: &str, timeout_ms: &str, module: &Module) -> Result<bytes::Bytes, String> {
    let properties = Properties::from_iter([("url", url), ("sasl.login.read.timeout.ms", timeout_ms)]);
    Endpoint::read(&properties, "url", module).unwrap().fetch(None).await
}

#[tokio::test]
async fn a_response_is_limited_in_size_and_time_and_does_not_redirect() {
    for (response, timeout_ms, expected) in [
        (ok(&"x".repeat(2 << 20)), "60000", "length limit"),
        (ok("unfinished").replace("finished", ""), "50", "no response within"),
        ("HTTP/1.1 302 Found\r\nLocation: /other\r\n\r\n".to_owned(), "60000", "302"),
        ("swordfish\r\n\r\n".to_owned(), "60000", "HTTP"),
    ] {
        let error =
            fetch(&provider(response, None).await.0, timeout_ms, &Module::default()).await.unwrap_err();
        assert!(error.contains(expected) && !error.contains("swordfish"), "{error}");
    }
}

#[tokio::test]
async fn https_trusts_only_the_authority_of_the_login_module() {
    let [own, other] = ["own", "other"].map(|name| Authority::generate(name, Validity::days(1)).unwrap());
    let issued = own.issue_node("provider", &["127.0.0.1"], Validity::days(1)).unwrap();
    let keys =
        [("ssl.keystore.key", issued.key.expose()), ("ssl.keystore.certificate.chain", &issued.certificate)];
    let acceptor = Acceptor::read(&Properties::from_iter(keys), Authentication::Sasl).unwrap();
    let (url, _) = provider(ok("keys"), Some(acceptor)).await;
    for (authority, content) in [(other, None), (own, Some("keys".into()))] {
        let options =
            [("ssl.truststore.certificates".to_owned(), Secret::new(&authority.pem().certificate))].into();
        assert_eq!(fetch(&url, "60000", &Module { options, ..Module::default() }).await.ok(), content);
    }
}

#[test]
fn other_urls_are_refused() {
    for url in ["ftp://127.0.0.1/", "/keys", "http://a:swordfish@127.0.0.1/", "http://127.0.0.1:99999/"] {
        let error =
            Endpoint::read(&Properties::from_iter([("url", url)]), "url", &Module::default()).unwrap_err();
        assert!(!error.reason.contains("swordfish"));
    }
}

#[tokio::test]
async fn a_granted_token_is_reused_until_it_is_rejected() {
    let (url, mut requests) = provider(ok(r#"{"access_token": "a.b.c", "expires_in": 3600}"#), None).await;
    let module = Module::parse("M required clientId=a clientSecret=b scope='x y&z';").unwrap();
    let properties = Properties::from_iter([("sasl.oauthbearer.token.endpoint.url", url)]);
    let source = TokenSource::read(&properties, &module).unwrap();
    for _ in 0..2 {
        assert_eq!(
            [source.token().await.unwrap().expose(), source.token().await.unwrap().expose()],
            ["a.b.c"; 2]
        );
        let request = requests.try_recv().unwrap();
        assert!(
            request.contains("Basic YTpi") && request.ends_with("credentials&scope=x%20y%26z"),
            "{request}"
        );
        assert!(requests.is_empty());
        source.discard().await;
    }
}

#[tokio::test(start_paused = true)]
async fn keys_are_refreshed_at_a_limited_rate_and_outlast_a_failing_endpoint() {
    let (file, clock) = (tempfile::NamedTempFile::new().unwrap(), Clock::simulated(0).0);
    let properties = Properties::from_iter([
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.expected.audience", "a"),
        ("sasl.oauthbearer.expected.issuer", "i"),
        (JWKS_URL_KEY, &format!("file://{}", file.path().display())),
    ]);
    let validator = ListenerSettings::read(&properties).unwrap().validator().unwrap().clone();
    KeyFetcher::new("CLIENT", &validator).unwrap().start(&TaskScope::threaded(), clock.clone());
    let refreshes_in =
        async |seconds| clock.timeout(Duration::from_secs(seconds), validator.keys.refresh()).await.is_ok();
    let has_key = || !validator.lacks_key_of(b"n,,\x01auth=Bearer eyJhbGciOiJSUzI1NiJ9.e30.\x01\x01");
    fs::write(&file, r#"{"keys": []}"#).unwrap();
    assert!(refreshes_in(1).await && !refreshes_in(2).await && refreshes_in(2).await && !has_key());
    fs::write(&file, r#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}"#).unwrap();
    clock.sleep(Duration::from_secs(3601)).await;
    assert!(has_key());
    fs::write(&file, "<html>").unwrap();
    assert!(!refreshes_in(60).await && has_key());
    fs::write(&file, r#"{"keys": []}"#).unwrap();
    assert!(refreshes_in(11).await && !has_key());
}
