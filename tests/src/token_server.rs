//! An OAuth identity provider on loopback: a JWKS, and RS256 tokens for the client credentials grant.

use std::{
    io::{self, BufRead as _, BufReader, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::Arc,
    thread,
    time::Duration,
};

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use parking_lot::Mutex;
use quorate_consensus::runtime::Clock;
use ring::{
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair, RsaPublicKeyComponents},
};
use serde_json::json;

use crate::cluster::program;

/// The first secret of every client. Its id becomes the subject of its token.
pub const CLIENT_SECRET: &str = "token-server-secret";
const AUDIENCE: &str = "kafka";
const ISSUER: &str = "https://issuer.invalid";
const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";

/// Serves until it is dropped.
pub struct TokenServer {
    address: SocketAddr,
    state: Arc<Mutex<State>>,
}

struct State {
    key: RsaKeyPair,
    key_id: u32,
    lifetime: Duration,
    is_available: bool,
    client_secret: String,
}

impl TokenServer {
    #[must_use]
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("an address");
        let state = State {
            key: generate_key(),
            key_id: 0,
            lifetime: Duration::from_secs(3600),
            is_available: true,
            client_secret: CLIENT_SECRET.to_owned(),
        };
        let state = Arc::new(Mutex::new(state));
        let weak = Arc::downgrade(&state);
        listener.set_nonblocking(true).expect("a socket");
        let accept = move || {
            while let Some(state) = weak.upgrade() {
                match listener.accept() {
                    // The client reports its own failures.
                    Ok((stream, _)) => drop(serve(&stream, &state)),
                    Err(_) => thread::sleep(Duration::from_millis(10)),
                }
            }
        };
        thread::Builder::new().spawn(accept).expect("a thread");
        Self { address, state }
    }

    #[must_use]
    pub fn token_url(&self) -> String {
        format!("http://{}/token", self.address)
    }

    #[must_use]
    pub fn jwks_url(&self) -> String {
        format!("http://{}/jwks", self.address)
    }

    /// The configs with which a listener of Quorate or Kafka accepts this server's tokens, once OAUTHBEARER is enabled.
    #[must_use]
    pub fn broker_settings(&self, listener: &str) -> Vec<(String, String)> {
        let settings = [
            ("jaas.config", format!("{PACKAGE}.OAuthBearerLoginModule required;")),
            ("server.callback.handler.class", format!("{PACKAGE}.OAuthBearerValidatorCallbackHandler")),
            ("oauthbearer.jwks.endpoint.url", self.jwks_url()),
            ("oauthbearer.expected.audience", AUDIENCE.to_owned()),
            ("oauthbearer.expected.issuer", ISSUER.to_owned()),
        ];
        settings
            .map(|(key, value)| (format!("listener.name.{listener}.oauthbearer.sasl.{key}"), value))
            .into()
    }

    #[must_use]
    pub fn token(&self, user: &str) -> String {
        self.state.lock().token(user)
    }

    /// Sets the lifetime of later tokens.
    pub fn set_lifetime(&self, lifetime: Duration) {
        self.state.lock().lifetime = lifetime;
    }

    /// While it is not available, the server responds with status 503.
    pub fn set_available(&self, is_available: bool) {
        self.state.lock().is_available = is_available;
    }

    /// Replaces the secret of every client.
    pub fn set_client_secret(&self, secret: &str) {
        secret.clone_into(&mut self.state.lock().client_secret);
    }

    /// Replaces the signing key, and withdraws the earlier one.
    pub fn rotate_key(&self) {
        let key = generate_key();
        let mut state = self.state.lock();
        (state.key, state.key_id) = (key, state.key_id + 1);
    }
}

impl State {
    fn respond(&self, path: &str, client: Option<&str>) -> (u16, serde_json::Value) {
        match (path, client) {
            _ if !self.is_available => (503, json!({})),
            ("/jwks", _) => {
                let RsaPublicKeyComponents::<Vec<u8>> { n, e } = self.key.public().into();
                let (n, e, id) =
                    (URL_SAFE_NO_PAD.encode(n), URL_SAFE_NO_PAD.encode(e), self.key_id.to_string());
                (
                    200,
                    json!({"keys": [{"kty": "RSA", "use": "sig", "alg": "RS256", "kid": id, "n": n, "e": e}]}),
                )
            }
            ("/token", Some(client)) => {
                let (token, seconds) = (self.token(client), self.lifetime.as_secs());
                (200, json!({"access_token": token, "token_type": "Bearer", "expires_in": seconds}))
            }
            _ => (401, json!({"error": "invalid_client"})),
        }
    }

    fn token(&self, user: &str) -> String {
        let now = Clock::system().wall_ms().unsigned_abs() / 1000;
        let expiry = now + self.lifetime.as_secs();
        let header = json!({"alg": "RS256", "typ": "JWT", "kid": self.key_id.to_string()});
        let claims = json!({"sub": user, "iss": ISSUER, "aud": AUDIENCE, "iat": now, "exp": expiry});
        let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let mut signature = vec![0; self.key.public().modulus_len()];
        self.key
            .sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), signed.as_bytes(), &mut signature)
            .expect("a signature");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn serve(mut stream: &TcpStream, state: &Mutex<State>) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let mut input = BufReader::new(stream);
    let head: Vec<String> =
        input.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let header = |wanted: &str| {
        let mut headers = head.iter().filter_map(|line| line.split_once(": "));
        headers.find_map(|(name, value)| name.eq_ignore_ascii_case(wanted).then_some(value))
    };
    let length = header("content-length").and_then(|length| length.parse().ok()).unwrap_or(0);
    let form = io::read_to_string(input.take(length))?;
    let client = header("authorization")
        .and_then(|authorization| client_of(authorization, &state.lock().client_secret))
        .filter(|_| form.contains("grant_type=client_credentials"));
    let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
    let (status, body) = state.lock().respond(path, client.as_deref());
    let headers = format!("Content-Type: application/json\r\nContent-Length: {}", body.to_string().len());
    stream.write_all(format!("HTTP/1.1 {status} \r\n{headers}\r\nConnection: close\r\n\r\n{body}").as_bytes())
}

fn client_of(authorization: &str, secret: &str) -> Option<String> {
    let pair = String::from_utf8(STANDARD.decode(authorization.strip_prefix("Basic ")?).ok()?).ok()?;
    Some(pair.strip_suffix(secret)?.strip_suffix(':')?.to_owned())
}

/// `ring` generates no RSA keys.
fn generate_key() -> RsaKeyPair {
    let output = program("openssl").args(["genpkey", "-algorithm", "RSA", "-outform", "DER"]).output();
    let der = output.expect("openssl").stdout;
    RsaKeyPair::from_der(&der).or_else(|_| RsaKeyPair::from_pkcs8(&der)).expect("an RSA key")
}
