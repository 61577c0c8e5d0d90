//! The logged-in users. A session holds the user's credentials in memory, because each new connection needs them.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use quorate_client::{config::ClientConfig, dial::Dialer};
use quorate_consensus::runtime::{Clock, Moment, Rng, Runtime};
use quorate_sasl::Login;
use quorate_security::Secret;

use super::{clients::Clients, settings::Settings};

const CLIENT_ID: &str = "quorate-console";
/// A working day.
const LIFETIME: Duration = Duration::from_secs(12 * 3600);
/// A live view counts as use.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Every request compares its token with all of them.
const SESSIONS_MAX: usize = 256;

pub(super) struct Session {
    /// `None` without a login, and with a token.
    pub(super) user: Option<String>,
    pub(super) clients: Clients,
    clock: Clock,
    /// `None` for the session that all visitors of an open cluster share.
    expiry: Cell<Option<Moment>>,
    last_use: Cell<Moment>,
}

impl Session {
    pub(super) fn new(login: Option<Login>, settings: &Settings, runtime: &Runtime) -> Self {
        let now = runtime.clock.now();
        let user = login.as_ref().and_then(Login::user).map(str::to_owned);
        let expiry = Cell::new(login.is_some().then(|| now.plus(LIFETIME)));
        let config = ClientConfig::of_dialer(Dialer { tls: settings.tls.clone(), sasl: login }, CLIENT_ID);
        let clients = Clients::new(config, &settings.endpoint, runtime);
        Self { user, clients, clock: runtime.clock.clone(), expiry, last_use: Cell::new(now) }
    }

    /// Records a use. Returns false if the session has ended.
    pub(super) fn renew(&self) -> bool {
        let is_valid = self.is_valid();
        if is_valid {
            self.last_use.set(self.clock.now());
        }
        is_valid
    }

    /// Brokers close the connections of a deleted user or a changed password, and reject the next login.
    fn is_valid(&self) -> bool {
        let Some(expiry) = self.expiry.get() else { return true };
        self.clock.now() < expiry.min(self.last_use.get().plus(IDLE_TIMEOUT))
            && !self.clients.config.was_login_rejected()
    }

    /// Also ends the streams that hold this session.
    fn end(&self) {
        self.expiry.set(Some(Moment::default()));
    }
}

/// Sessions with their tokens, the oldest first. Requests remove the expired ones, so that no timer is needed.
#[derive(Default)]
pub(super) struct Sessions(RefCell<Vec<(Secret, Rc<Session>)>>);

impl Sessions {
    /// Returns the token. At the limit the user's own oldest session ends, so that one user cannot end all others.
    pub(super) fn insert(&self, session: Session, rng: &Rng) -> Secret {
        self.remove_ended();
        let mut sessions = self.0.borrow_mut();
        if sessions.len() >= SESSIONS_MAX {
            let own = sessions.iter().position(|(_, other)| other.user == session.user);
            sessions.remove(own.unwrap_or(0)).1.end();
        }
        let token = Secret::new(format!("{:032x}", u128::from_le_bytes(rng.bytes())));
        sessions.push((token.clone(), Rc::new(session)));
        token
    }

    pub(super) fn find(&self, token: &Secret) -> Option<Rc<Session>> {
        self.remove_ended();
        self.0.borrow().iter().find(|(other, _)| other == token).map(|(_, session)| session.clone())
    }

    pub(super) fn remove(&self, token: &Secret) {
        if let Some(session) = self.find(token) {
            session.end();
            self.remove_ended();
        }
    }

    fn remove_ended(&self) {
        self.0.borrow_mut().retain(|(_, session)| session.is_valid());
    }
}

#[cfg(test)]
mod tests {
    use quorate_security::sasl::Mechanism;

    use super::*;

    fn log_in(sessions: &Sessions, user: &str) -> Secret {
        let runtime = Runtime { clock: Clock::simulated(0).0, ..Runtime::real() };
        let login = Login::of_user(Mechanism::Plain, user, Secret::new("p"));
        sessions.insert(Session::new(Some(login), &Settings::default(), &runtime), &runtime.rng)
    }

    #[tokio::test(start_paused = true)]
    async fn a_session_ends_when_it_is_idle_or_old() {
        let sessions = Sessions::default();
        let (idle, used) = (log_in(&sessions, "a"), log_in(&sessions, "a"));
        for half_hours in 1..=25 {
            tokio::time::advance(Duration::from_secs(1800)).await;
            assert_eq!(sessions.find(&idle).is_some(), half_hours < 2);
            assert_eq!(sessions.find(&used).is_some_and(|session| session.renew()), half_hours < 24);
        }
    }

    #[tokio::test]
    async fn at_the_limit_a_login_ends_a_session_of_the_same_user() {
        let sessions = Sessions::default();
        let other = log_in(&sessions, "a");
        let first = sessions.find(&log_in(&sessions, "b")).unwrap();
        (0..SESSIONS_MAX).for_each(|_| drop(log_in(&sessions, "b")));
        assert!(sessions.find(&other).is_some() && !first.renew());
        assert_eq!(sessions.0.borrow().len(), SESSIONS_MAX);
    }
}
