//! The server's side of GSSAPI. It never connects to the KDC.

use std::{mem, ops::ControlFlow, pin::Pin, sync::Arc};

use quorate_gssapi::{Context, Credential, Error, ErrorKind};
use quorate_security::{
    InvalidProperty, Principal, Properties,
    sasl::{
        Failure,
        kerberos::{Acceptor, Negotiation, Outcome, Refusal},
    },
};
use tokio::sync::Semaphore;

use super::{
    detached,
    error::CLOCK_REMEDY,
    keytab::{Keytab, NodeAccount},
    layer,
};
use crate::error::printable;

/// Limits the cores that peers occupy before their login.
static STEPS: Semaphore = Semaphore::const_new(2);

/// Loads the library, and checks the keytab and the rules of a listener. Blocks to read files.
pub fn load_acceptor(listener: &Properties) -> Result<Arc<dyn Acceptor>, InvalidProperty> {
    let node = NodeAccount::read(listener)?;
    node.rules.check_realm(listener)?;
    Ok(Arc::new(node))
}

impl Acceptor for NodeAccount {
    fn begin(self: Arc<Self>) -> Box<dyn Negotiation> {
        Box::new(Exchange { node: self, awaited: Awaited::Ticket })
    }

    fn own_principal(&self) -> Option<&Principal> {
        self.user.as_ref()
    }
}

struct Exchange {
    node: Arc<NodeAccount>,
    awaited: Awaited,
}

/// The client's next message.
enum Awaited {
    Ticket,
    EmptyMessage(Context),
    Layer(Context),
}

impl Negotiation for Exchange {
    fn step(&mut self, message: Vec<u8>) -> Pin<Box<dyn Future<Output = Outcome> + Send + '_>> {
        let mut moved =
            Self { node: self.node.clone(), awaited: mem::replace(&mut self.awaited, Awaited::Ticket) };
        Box::pin(async move {
            let result = detached::run(&STEPS, move || (moved.evaluate(&message), moved)).await;
            let (outcome, next) = result.map_err(own_fault)?;
            *self = next;
            outcome
        })
    }
}

impl Exchange {
    fn evaluate(&mut self, message: &[u8]) -> Outcome {
        let mut context = match mem::replace(&mut self.awaited, Awaited::Ticket) {
            Awaited::Ticket => match accept(&self.node.keytab, message)? {
                (context, proof) if proof.is_empty() => context,
                (context, proof) => {
                    self.awaited = Awaited::EmptyMessage(context);
                    return Ok(ControlFlow::Continue(proof));
                }
            },
            Awaited::EmptyMessage(context) if message.is_empty() => context,
            Awaited::EmptyMessage(_) => return Err(refusal("expected an empty message".to_owned().into())),
            Awaited::Layer(mut context) => {
                layer::verify(&mut context, message).map_err(refusal)?;
                let client = context.client().map_err(refusal)?;
                return match self.node.rules.apply(&client) {
                    Ok(user) => Ok(ControlFlow::Break(Principal::user(&user))),
                    // Kafka closes the connection too, so clients outlast a rolling change of the rules.
                    Err(reason) => Err(Refusal::retriable(Failure::of_user(&client, reason))),
                };
            }
        };
        let offer = layer::sign(&mut context).map_err(refusal)?;
        self.awaited = Awaited::Layer(context);
        Ok(ControlFlow::Continue(offer))
    }
}

fn accept(keytab: &Keytab, token: &[u8]) -> Result<(Context, Vec<u8>), Refusal> {
    let keys = keytab.keys().and_then(|keys| Credential::of_service(&keys)).map_err(own_fault)?;
    Context::accept(&keys, token).map_err(refusal)
}

/// The client retries: the keytab may be in the middle of its replacement.
fn own_fault(error: impl ToString) -> Refusal {
    Refusal::retriable(Failure::new(error.to_string()))
}

fn refusal(error: Error) -> Refusal {
    let remedy = match error.kind {
        ErrorKind::ClockSkew => CLOCK_REMEDY,
        ErrorKind::WrongKey => "compare the ticket with this node's principal and keytab",
        ErrorKind::Replay => "each login needs a new authenticator",
        _ => "check the client's Kerberos settings",
    };
    Refusal::fatal(Failure::new(format!(
        "invalid Kerberos token: {}; {remedy}",
        printable(&error.to_string())
    )))
}
