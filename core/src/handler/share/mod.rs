//! The APIs with which the members of share groups get and acknowledge records (KIP-932).

pub(super) mod acknowledge;
mod acknowledgements;
pub(super) mod fetch;
mod member;
mod response;
#[cfg(test)]
mod tests;

pub(super) use member::connection_closed;
