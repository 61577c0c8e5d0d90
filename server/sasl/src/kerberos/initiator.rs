//! The client's side of GSSAPI. It always verifies the server.

use std::{io, sync::Arc};

use quorate_consensus::runtime::Connection;
use quorate_gssapi::{Context, Error};
use quorate_security::{
    InvalidProperty, Principal, Properties,
    client_keys::SASL_KERBEROS_KEYTAB,
    sasl::{
        kerberos::{Account, GSSAPI},
        login_module,
    },
};
use tokio::sync::Semaphore;

use super::{
    detached,
    error::KerberosError,
    keytab::{Keytab, NodeAccount},
    layer,
    tickets::{Slot, Ticket},
};
use crate::{
    error::LoginError,
    requests::{self, ServerMessage},
};

/// Limits the threads of logins that have their ticket. Such a step takes less than a millisecond.
static STEPS: Semaphore = Semaphore::const_new(16);

#[derive(Debug)]
pub(crate) struct Initiator {
    account: Account,
    is_node: bool,
    /// Only a node has the rules that decide its name.
    pub(crate) user: Option<Principal>,
}

impl Initiator {
    /// Returns `None` if the client has another mechanism.
    pub(crate) fn of_client(
        properties: &Properties,
        mechanism_key: &str,
    ) -> Result<Option<Self>, InvalidProperty> {
        let Some(account) = Account::of_client(properties, mechanism_key)? else { return Ok(None) };
        quorate_gssapi::default_realm().map_err(|error| properties.invalid(mechanism_key, error))?;
        if !account.uses_cache {
            let key = properties.get(login_module::KEY).map_or(SASL_KERBEROS_KEYTAB, |_| login_module::KEY);
            Keytab::open(&account).map_err(|error| properties.invalid(key, error))?;
        }
        Ok(Some(Self { account, is_node: false, user: None }))
    }

    pub(crate) fn of_listener(listener: &Properties) -> Result<Self, InvalidProperty> {
        NodeAccount::read(listener).map(|NodeAccount { account, user, .. }| Self {
            account,
            is_node: true,
            user,
        })
    }

    pub(crate) fn unsupported(enabled: &[String]) -> LoginError {
        let finding =
            format!("the listener does not enable the SASL mechanism {GSSAPI}, only {}", enabled.join(", "));
        KerberosError::fatal(finding, "select one of them").into()
    }

    /// Logs in after the handshake.
    pub(crate) async fn exchange(
        &self,
        connection: &mut Connection,
        endpoint: &str,
    ) -> Result<ServerMessage, LoginError> {
        let host = endpoint.rsplit_once(':').map_or(endpoint, |(host, _)| host).trim_matches(['[', ']']);
        // A broker advertises the host, and must not select another service or realm with it.
        if host.is_empty() || host.contains(['/', '@', '\\']) {
            let finding = format!("{host:?} cannot be the host in a Kerberos principal");
            return Err(KerberosError::fatal(finding, "connect to a host name").into());
        }
        let slot = Slot::of(&self.account, &host.to_lowercase())?;
        if self.is_node {
            slot.keep_renewed()?;
        }
        present(connection, slot.ticket().await?).await.inspect_err(|error| {
            if !matches!(error, LoginError::Io(cause) if cause.kind() != io::ErrorKind::PermissionDenied) {
                slot.reject();
            }
        })
    }
}

async fn present(connection: &mut Connection, ticket: Arc<Ticket>) -> Result<ServerMessage, LoginError> {
    let shared = ticket.clone();
    let (mut context, token) = step(move || Context::initiate(&shared.credential, &shared.service)).await?;
    let proof = requests::authenticate(connection, &token).await?.bytes;
    let offer = requests::authenticate(connection, "").await?.bytes;
    let select = move || {
        context.complete(&ticket.credential, &ticket.service, &proof)?;
        layer::verify(&mut context, &offer)?;
        layer::sign(&mut context)
    };
    requests::authenticate(connection, &step(select).await?).await
}

/// The library may block: it requests the ticket again if the user's cache is read-only.
async fn step<T: Send + 'static>(
    call: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, LoginError> {
    let remedy = "check the tickets with klist, and that the address is that of the broker";
    let result = detached::run(&STEPS, call).await?;
    result.map_err(|error| KerberosError::of_library("the Kerberos login has failed", &error, remedy).into())
}
