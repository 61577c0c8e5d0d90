//! Login and logout. The broker verifies the credentials, as for any client.

use std::{
    cell::RefCell,
    net::IpAddr,
    rc::{Rc, Weak},
    sync::Arc,
    time::Duration,
};

use axum::{http::StatusCode, response::Response};
use quorate_client::ClusterClient;
use quorate_consensus::runtime::Runtime;
use quorate_sasl::Login;
use quorate_security::{Secret, sasl::Mechanism};
use tokio::{sync::Semaphore, task::spawn_local};

use super::{
    cookies::SESSION,
    request::Request,
    response,
    session::{Session, Sessions},
    settings::Settings,
};
use crate::{error::Error, params::Params, ui};

/// Enough for a token and the URL of the next page.
const FORM_BYTES_MAX: usize = 64 << 10;
/// Further attempts wait for their turn. The broker counts all as connections from the node's address.
const ATTEMPTS_MAX: usize = 8;
/// Further attempts are refused, so that one address cannot fill the queue.
const ATTEMPTS_PER_ADDRESS_MAX: usize = 4;
/// A failed attempt counts for this time. It slows guessing, and locks out neither a user nor an address.
const FAILURE_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Logins {
    settings: Rc<Settings>,
    runtime: Runtime,
    sessions: Sessions,
    /// The only session of an open cluster.
    anonymous: Option<Rc<Session>>,
    permits: Arc<Semaphore>,
    /// Each attempt in progress owns its address.
    addresses: RefCell<Vec<Weak<IpAddr>>>,
}

impl Logins {
    pub(super) fn new(settings: Rc<Settings>, runtime: Runtime) -> Self {
        let anonymous = settings.mechanisms.is_empty().then(|| Session::new(None, &settings, &runtime));
        Self {
            anonymous: anonymous.map(Rc::new),
            settings,
            runtime,
            sessions: Sessions::default(),
            permits: Arc::new(Semaphore::new(ATTEMPTS_MAX)),
            addresses: RefCell::default(),
        }
    }

    pub(super) fn session(&self, request: &Request) -> Option<Rc<Session>> {
        self.anonymous.clone().or_else(|| self.sessions.find(&token(request)))
    }

    pub(super) fn form(&self, params: &Params, error: Option<&Error>) -> Response {
        if self.anonymous.is_some() {
            return response::redirect(local_url(params.text("next")));
        }
        let mechanisms: Vec<_> = self.settings.mechanisms.iter().map(|mechanism| mechanism.name()).collect();
        let document = ui::login(&ui::Login {
            mechanisms: &mechanisms,
            mechanism: params.text("mechanism"),
            user: params.text("user"),
            next: params.text("next"),
            error: error.map(|error| error.message.as_str()),
        });
        response::html(error.map_or(StatusCode::OK, |error| error.status), document)
    }

    pub(super) async fn log_in(&self, mut request: Request, peer: IpAddr) -> Result<Response, Error> {
        let fields = Params::parse(&request.body(FORM_BYTES_MAX, &self.runtime.clock, |_| Ok(())).await?)?;
        Ok(match self.attempt(&fields, peer).await {
            Ok(session) => {
                self.sessions.remove(&token(&request));
                let token = self.sessions.insert(session, &self.runtime.rng);
                SESSION.set(token.expose(), &request, response::redirect(local_url(fields.text("next"))))
            }
            Err(error) => self.form(&fields, Some(&error)),
        })
    }

    pub(super) fn log_out(&self, request: &Request) -> Response {
        self.sessions.remove(&token(request));
        SESSION.remove(request, response::redirect("/login"))
    }

    async fn attempt(&self, fields: &Params, peer: IpAddr) -> Result<Session, Error> {
        let session = Session::new(Some(self.credentials(fields)?), &self.settings, &self.runtime);
        let admission = (self.admit(peer)?, self.permits.clone().acquire_owned().await);
        let clock = self.runtime.clock.clone();
        // A task, so that closing the connection does not end the delay.
        let attempt = spawn_local(async move {
            let result = verify(&session).await;
            if result.is_err() {
                clock.sleep(FAILURE_DELAY).await;
            }
            drop(admission);
            result.map(|()| session)
        });
        attempt.await?
    }

    fn credentials(&self, fields: &Params) -> Result<Login, Error> {
        let is_selected = |one: &&Mechanism| fields.get("mechanism").is_none_or(|name| name == one.name());
        let mechanism = self.settings.mechanisms.iter().find(is_selected);
        let mechanism =
            *mechanism.ok_or_else(|| Error::invalid("the listener does not enable this mechanism"))?;
        let user = if mechanism == Mechanism::OAuthBearer { "" } else { fields.required("user")? };
        Ok(Login::of_user(mechanism, user, Secret::new(fields.required("password")?)))
    }

    fn admit(&self, peer: IpAddr) -> Result<Rc<IpAddr>, Error> {
        let (peer, mut addresses) = (Rc::new(peer), self.addresses.borrow_mut());
        addresses.retain(|address| address.strong_count() > 0);
        let own = addresses.iter().filter_map(Weak::upgrade).filter(|address| *address == peer);
        if own.count() >= ATTEMPTS_PER_ADDRESS_MAX {
            let message = "too many logins from this address: try again in a second";
            return Err(Error::new(StatusCode::TOO_MANY_REQUESTS, message));
        }
        addresses.push(Rc::downgrade(&peer));
        Ok(peer)
    }
}

/// Logs in once, and keeps the connection for the first page.
async fn verify(session: &Session) -> Result<(), Error> {
    let (mut client, created) = session.clients.take(Duration::ZERO);
    let result = client.with_retries(ClusterClient::brokers).await;
    if session.clients.config.was_login_rejected() {
        return Err(Error::new(StatusCode::FORBIDDEN, "login failed: wrong user, password or mechanism"));
    }
    result.map_err(|problem| Error::unavailable(format!("the login cannot be verified now: {problem}")))?;
    session.clients.put(client, created);
    Ok(())
}

fn token(request: &Request) -> Secret {
    Secret::new(SESSION.get(request).unwrap_or_default())
}

/// Replaces a URL that may lead to another site. Browsers read `\` as `/`, and skip tabs.
fn local_url(url: &str) -> &str {
    let is_plain = url.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_plain && url.starts_with('/') && !url.starts_with("//") { url } else { "/" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_leads_to_no_other_site() {
        for url in ["", "//a.example", "/\\a.example", "/\t/a.example", "https://a.example", "/\r\nx: y"] {
            assert_eq!(local_url(url), "/");
        }
        assert_eq!(local_url("/group?id=%2F%2F"), "/group?id=%2F%2F");
    }
}
