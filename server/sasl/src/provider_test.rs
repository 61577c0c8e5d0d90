//! Requests to an identity provider on loopback, or to a file.

use std::{fs, time::Duration};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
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

/// Sends a response on each connection and leaves it open. The last one is repeated. Returns the URL and the requests.
async fn provider(responses: &[String], tls: Option<Acceptor>) -> (String, mpsc::Receiver<String>) {
    let mut responses = Vec::from(responses).into_iter().chain(responses.last().cloned().into_iter().cycle());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let scheme = if tls.is_some() { "https" } else { "http" };
    let url = format!("{scheme}://{}/path?key=swordfish", listener.local_addr().unwrap());
    let (requests, received) = mpsc::channel(32);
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
            drop(connection.write_all(responses.next().unwrap().as_bytes()).await);
            drop(connection.read_u8().await);
        }
    });
    (url, received)
}

fn ok(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn redirect(status: u16, location: &str) -> String {
    format!("HTTP/1.1 {status} \r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n")
}

/// A JWT that expires `seconds` after 1970.
fn jwt(seconds: u32) -> String {
    format!("a.{}.c", URL_SAFE_NO_PAD.encode(format!(r#"{{"exp": {seconds}}}"#)))
}

fn granted(token: &str) -> String {
    ok(&format!(r#"{{"access_token": "{token}"}}"#))
}

async fn token_source(responses: &[String]) -> (TokenSource, mpsc::Receiver<String>) {
    let (url, requests) = provider(responses, None).await;
    let module = Module::parse("M required clientId=a clientSecret='b ' scope='x y%2Fz';").unwrap();
    let properties = Properties::from_iter([("sasl.oauthbearer.token.endpoint.url", url)]);
    (TokenSource::read(&properties, &module).unwrap(), requests)
}

async fn fetch(url: &str, timeout_ms: &str, module: &Module) -> Result<bytes::Bytes, String> {
    let properties = Properties::from_iter([("url", url), ("sasl.login.read.timeout.ms", timeout_ms)]);
    Endpoint::read(&properties, "url", module).unwrap().fetch(None).await
}

#[tokio::test]
async fn a_response_is_limited_in_size_time_and_redirects() {
    for (response, timeout_ms, expected) in [
        (ok(&"x".repeat(2 << 20)), "60000", "length limit"),
        (ok("unfinished").replace("finished", ""), "50", "no response within"),
        (redirect(302, "/other"), "60000", "too many redirects"),
        (redirect(302, "https://127.0.0.1/"), "60000", "between http and https"),
        (redirect(302, "file:/keys"), "60000", "302"),
        ("swordfish\r\n\r\n".to_owned(), "60000", "HTTP"),
    ] {
        let error =
            fetch(&provider(&[response], None).await.0, timeout_ms, &Module::default()).await.unwrap_err();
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
    let (url, _) = provider(&[ok("keys")], Some(acceptor)).await;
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
    let (source, mut requests) =
        token_source(&[ok(r#"{"access_token": "a.b.c", "expires_in": 3600}"#)]).await;
    for _ in 0..2 {
        assert_eq!(
            [source.token(0).await.unwrap().expose(), source.token(0).await.unwrap().expose()],
            ["a.b.c"; 2]
        );
        let request = requests.try_recv().unwrap();
        assert!(
            request.contains("Basic YTpi\r") && request.ends_with("credentials&scope=x%20y%2Fz"),
            "{request}"
        );
        assert!(requests.is_empty());
        source.discard();
    }
}

#[tokio::test]
async fn a_login_that_is_suspended_or_cancelled_neither_blocks_nor_cancels_the_request() {
    for is_cancelled in [false, true] {
        let (source, mut requests) = token_source(&[granted(&jwt(100))]).await;
        let mut first = Some(Box::pin(source.token(0)));
        tokio::select! { biased;
            _ = first.as_mut().unwrap() => panic!("the provider has not run yet"),
            () = std::future::ready(()) => {}
        }
        first.take_if(|_| is_cancelled);
        let second = async {
            requests.recv().await;
            source.token(0).await
        };
        let token = Clock::system().timeout(Duration::from_secs(20), second).await.unwrap();
        assert_eq!((token.unwrap().expose(), requests.len()), (jwt(100).as_str(), 0));
    }
}

#[tokio::test]
async fn every_form_of_a_response_gives_a_token_with_its_lifetime() {
    let token = jwt(100);
    for response in [
        granted(&token),
        granted(&format!(" {token}\\n")).replace("200 OK", "201 Created"),
        ok(&format!(r#"{{"access_token": "", "id_token": "{token}", "expires_in": 1}}"#)),
        ok(r#"{"access_token": "opaque", "expires_in": "100"}"#),
    ] {
        let (source, requests) = token_source(std::slice::from_ref(&response)).await;
        for (now_ms, count) in [(0, 1), (79_000, 1), (80_000, 2)] {
            assert!([&token, "opaque"].contains(&source.token(now_ms).await.unwrap().expose()));
            assert_eq!(requests.len(), count, "{response}");
        }
    }
}

#[tokio::test]
async fn a_token_outlasts_a_provider_that_fails_or_hangs_until_it_expires() {
    let (token, failure) = (jwt(100), "HTTP/1.1 503 \r\n\r\n".to_owned());
    let (source, requests) = token_source(&[granted(&token), failure.clone()]).await;
    for (now_ms, count) in [(0, 1), (80_000, 2), (89_000, 2), (90_000, 3)] {
        assert_eq!((source.token(now_ms).await.unwrap().expose(), requests.len()), (token.as_str(), count));
    }
    source.discard();
    assert_eq!((source.token(99_000).await.unwrap().expose(), requests.len()), (token.as_str(), 4));
    assert!(source.token(100_000).await.unwrap_err().contains("503"));

    let (source, requests) = token_source(&[granted(&token), String::new()]).await;
    // The request would take 20 s. A timeout of 0 permits no wait.
    for (now_ms, count, seconds) in [(0, 1, 10), (80_000, 2, 10), (99_000, 2, 0)] {
        let received =
            Clock::system().timeout(Duration::from_secs(seconds), source.token(now_ms)).await.unwrap();
        assert_eq!((received.unwrap().expose(), requests.len()), (token.as_str(), count));
        source.discard();
    }
}

#[tokio::test]
async fn a_redirect_is_followed_and_takes_the_secret_to_no_other_server() {
    let (other, mut forwarded) = provider(&[redirect(301, "/moved"), granted("token")], None).await;
    let (source, mut requests) = token_source(&[redirect(307, "next"), redirect(307, &other)]).await;
    assert_eq!(source.token(0).await.unwrap().expose(), "token");
    let sent = [requests.try_recv(), requests.try_recv(), forwarded.try_recv(), forwarded.try_recv()];
    let expected = [("POST /path", true), ("POST /next", true), ("POST /path", false), ("GET /moved", false)];
    for (request, (start, has_secret)) in sent.map(Result::unwrap).iter().zip(expected) {
        assert!(request.starts_with(start) && request.contains("Basic") == has_secret, "{request}");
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
    clock.sleep(Duration::from_secs(4)).await;
    assert!(has_key());
    fs::write(&file, "<html>").unwrap();
    assert!(!refreshes_in(60).await && has_key());
    fs::write(&file, r#"{"keys": []}"#).unwrap();
    assert!(refreshes_in(11).await && !has_key());
}
