//! The tickets of this process, one for each account and host.
//!
//! A request to the KDC cannot be cancelled, so it has a thread that no runtime waits for. It outlasts a login that times
//! out, and serves the next one. A login with a valid ticket never waits for a request.

use std::{collections::BTreeMap, io, sync::Arc, thread, time::Duration};

use parking_lot::Mutex;
use quorate_consensus::runtime::Clock;
use quorate_gssapi::{Context, Credential, Error, ErrorKind, Name, host_name, host_realm};
use quorate_security::sasl::kerberos::Account;
use tokio::sync::watch;

use super::{detached, error::KerberosError, keytab::Keytab};
use crate::error::{LoginError, printable};

/// Limits the tickets, and with them the threads. A cluster has fewer hosts.
const SLOTS_MAX: usize = 1024;
/// Logins wait for a request until it has this age. That of a command times out after 6 s.
const REQUEST_TIMEOUT_MS: u64 = 5000;
/// The pause after a request, so that retried logins do not flood the KDC.
const REQUEST_INTERVAL_MS: u64 = 1000;
/// The pause after a failed renewal that no login waits for.
const RENEWAL_BACKOFF_MS: u64 = 60_000;

/// Shared by all logins, because a mirror reads its login again for each connection.
static SLOTS: Mutex<BTreeMap<(Account, String), Arc<Slot>>> = Mutex::new(BTreeMap::new());

pub(super) struct Ticket {
    pub(super) credential: Credential,
    pub(super) service: Name,
    renewal_ms: i64,
    expiry_ms: i64,
}

pub(super) struct Slot {
    account: Account,
    host: String,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    ticket: Option<Arc<Ticket>>,
    /// The ticket is renewed without a login.
    is_kept: bool,
    /// A login with the ticket has failed.
    is_rejected: bool,
    /// The start of the running request.
    requested_ms: Option<i64>,
    /// The end of the last request, and its error.
    completed_ms: i64,
    error: Option<KerberosError>,
    /// The keys of the last request, if they were wrong.
    wrong_keys: Option<Vec<u8>>,
}

impl Slot {
    pub(super) fn of(account: &Account, host: &str) -> io::Result<Arc<Self>> {
        let (mut slots, key) = (SLOTS.lock(), (account.clone(), host.to_owned()));
        if slots.len() >= SLOTS_MAX && !slots.contains_key(&key) {
            let evicted = slots.extract_if(.., |_, slot| Arc::strong_count(slot) == 1).next();
            evicted.ok_or_else(|| {
                io::Error::other(format!("Kerberos logins to {SLOTS_MAX} hosts are in progress"))
            })?;
        }
        let new =
            || Self { account: account.clone(), host: host.to_owned(), state: watch::Sender::default() };
        Ok(slots.entry(key).or_insert_with(|| Arc::new(new())).clone())
    }

    /// Returns a valid ticket. In the second half of its lifetime, this also requests the next one.
    pub(super) async fn ticket(self: &Arc<Self>) -> Result<Arc<Ticket>, LoginError> {
        let clock = Clock::system();
        let now_ms = clock.wall_ms();
        self.request_if_due(now_ms)?;
        let age_ms = self.state.borrow().requested_ms.map_or(0, |start_ms| now_ms.abs_diff(start_ms));
        let timeout = Duration::from_millis(REQUEST_TIMEOUT_MS.saturating_sub(age_ms));
        let is_decided = |state: &State| {
            state.requested_ms.is_none() || (state.valid(now_ms).is_some() && !state.is_rejected)
        };
        let mut changes = self.state.subscribe();
        let _ = clock.timeout(timeout, async { changes.wait_for(is_decided).await.is_ok() }).await;
        let state = self.state.borrow();
        let late = || KerberosError::of_kdc(format!("{}: the KDC has not responded", self.lack()));
        state.valid(now_ms).cloned().ok_or_else(|| state.error.clone().unwrap_or_else(late).into())
    }

    /// Lets the next login request another ticket, because the service may have a new key.
    pub(super) fn reject(&self) {
        self.state.send_modify(|state| state.is_rejected = true);
    }

    /// The connections between nodes outlast their tickets, and a failover must not depend on the KDC.
    pub(super) fn keep_renewed(&self) -> io::Result<()> {
        static HAS_THREAD: Mutex<bool> = Mutex::new(false);
        self.state.send_modify(|state| state.is_kept = true);
        let mut has_thread = HAS_THREAD.lock();
        if !*has_thread {
            detached::spawn(renew_kept_tickets)?;
            *has_thread = true;
        }
        Ok(())
    }

    fn request_if_due(self: &Arc<Self>, now_ms: i64) -> io::Result<()> {
        if !self.state.send_if_modified(|state| state.begin_request(now_ms)) {
            return Ok(());
        }
        let slot = self.clone();
        detached::spawn(move || slot.renew())
            .inspect_err(|_| self.state.send_modify(|state| state.requested_ms = None))
    }

    fn renew(&self) {
        let remedy = match self.account.keytab {
            Some(_) => "check that the keytab has the current key of the principal",
            None => "run kinit",
        };
        let (keys, result) = (self.keys(), self.request());
        let wrong_keys =
            keys.filter(|_| result.as_ref().is_err_and(|error| error.kind == ErrorKind::WrongKey));
        let result = result.map_err(|error| KerberosError::of_library(&self.lack(), &error, remedy));
        if let Err(error) = &result
            && matches!(*self.state.borrow(), State { is_kept: true, ticket: Some(_), error: None, .. })
        {
            tracing::warn!(%error, "cannot renew a Kerberos ticket");
        }
        let mut replaced = None;
        self.state.send_modify(|state| {
            (state.requested_ms, state.completed_ms) = (None, Clock::system().wall_ms());
            (state.error, state.is_rejected) = (result.as_ref().err().cloned(), false);
            state.wrong_keys = wrong_keys;
            // Its destructor reads krb5.conf, so it runs after the unlock.
            replaced = result.ok().and_then(|ticket| state.ticket.replace(Arc::new(ticket)));
        });
    }

    fn keys(&self) -> Option<Vec<u8>> {
        self.account.keytab.as_ref().and_then(|_| Keytab::open(&self.account).ok()?.keys().ok())
    }

    /// Wrong keys are not tried again, because that locks an account.
    fn renews_without_login(&self, now_ms: i64) -> bool {
        let state = self.state.borrow();
        let has_paused = state.error.is_none() || now_ms.abs_diff(state.completed_ms) >= RENEWAL_BACKOFF_MS;
        let (is_kept, wrong_keys) = (state.is_kept, state.wrong_keys.clone());
        drop(state);
        is_kept && wrong_keys.map_or(has_paused, |wrong| self.keys().is_some_and(|keys| keys != wrong))
    }

    fn request(&self) -> Result<Ticket, Error> {
        let (credential, [first, second]) = (self.credential()?, self.service_names());
        let request =
            |name: Name| Context::initiate(&credential, &name).map(|(first, _)| (name, first.lifetime()));
        let (service, lifetime) = or_fallback(first.and_then(request), || second.and_then(request))?;
        let (now_ms, lifetime_ms) = (Clock::system().wall_ms(), lifetime.as_millis() as i64);
        if lifetime_ms == 0 {
            return Err("the ticket has expired".to_owned().into());
        }
        // The library counts whole seconds.
        let expiry_ms = now_ms + (lifetime_ms - 1000).max(lifetime_ms / 2);
        Ok(Ticket { credential, service, renewal_ms: now_ms + lifetime_ms / 2, expiry_ms })
    }

    fn credential(&self) -> Result<Credential, Error> {
        let account = &self.account;
        let of_keytab =
            || Keytab::open(account).and_then(|keytab| Credential::of_keytab(&keytab.name, &keytab.keys()?));
        let of_cache = || {
            let principal = account.principal.as_deref().map(Name::of_principal).transpose()?;
            Credential::of_cache(principal.as_ref(), account.cache.as_deref())
        };
        match account.keytab {
            Some(_) if account.uses_cache => or_fallback(of_keytab(), of_cache),
            Some(_) => of_keytab(),
            None => of_cache(),
        }
    }

    /// Java's name comes first: it resolves an address and completes a short name, but follows no alias as the library does.
    fn service_names(&self) -> [Result<Name, Error>; 2] {
        let host = self.host.parse().ok().and_then(host_name).unwrap_or_else(|| self.host.clone());
        let name = format!("{}/{host}", self.account.service);
        let realm = host_realm(&host).map(|realm| format!("@{realm}")).unwrap_or_default();
        let literal = Name::of_principal(&format!("{name}{realm}"));
        let canonical = Name::of_service(&self.account.service, &self.host);
        let text = canonical.as_ref().ok().and_then(|name| name.text().ok()).unwrap_or_default();
        let is_same_host = text.strip_prefix(&name).is_some_and(|rest| rest.starts_with(['.', '@']));
        if is_same_host { [canonical, literal] } else { [literal, canonical] }
    }

    fn lack(&self) -> String {
        printable(&format!("no Kerberos ticket for {}/{}", self.account.service, self.host))
    }
}

impl State {
    fn valid(&self, now_ms: i64) -> Option<&Arc<Ticket>> {
        self.ticket.as_ref().filter(|ticket| now_ms < ticket.expiry_ms)
    }

    /// Returns true if the caller has to send the request.
    fn begin_request(&mut self, now_ms: i64) -> bool {
        let is_due =
            self.is_rejected || self.ticket.as_ref().is_none_or(|ticket| now_ms >= ticket.renewal_ms);
        let begins = is_due
            && self.requested_ms.is_none()
            && now_ms.abs_diff(self.completed_ms) >= REQUEST_INTERVAL_MS;
        if begins {
            self.requested_ms = Some(now_ms);
        }
        begins
    }
}

fn renew_kept_tickets() {
    loop {
        thread::park_timeout(Duration::from_millis(REQUEST_INTERVAL_MS));
        let (slots, now_ms) = (Vec::from_iter(SLOTS.lock().values().cloned()), Clock::system().wall_ms());
        for slot in slots.iter().filter(|slot| slot.renews_without_login(now_ms)) {
            // Without a thread, the request is still due in the next round.
            let _ = slot.request_if_due(now_ms);
        }
    }
}

/// Reports the first error, and does not wait for an unavailable KDC twice.
fn or_fallback<T>(first: Result<T, Error>, second: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    match first {
        Err(error) if error.kind != ErrorKind::KdcUnavailable => second().map_err(|_| error),
        result => result,
    }
}
