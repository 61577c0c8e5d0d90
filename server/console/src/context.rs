//! The input of a view, an action or a stream.

use std::{any::Any, collections::BTreeSet, time::Duration};

use quorate_client::ClusterClient;
use quorate_consensus::runtime::Clock;
use quorate_schemas::Schemas;

use crate::{command::Command, params::Params};

pub(crate) struct Context {
    /// Has the user's login. Each run of a live view may get another one.
    pub(crate) cluster: ClusterClient,
    /// The query, and over it the fields of a submitted form.
    pub(crate) params: Params,
    pub(crate) memory: Memory,
    pub(crate) clock: Clock,
    /// `None` on an open cluster, and after a login with a token.
    pub(crate) user: Option<String>,
    /// False while the browser waits for the document.
    pub(crate) is_live: bool,
    /// The beginning of every command line.
    pub(crate) quorate: Command,
    /// The router rejects the actions and removes their buttons. This is for the text around those.
    pub(crate) is_read_only: bool,
    pub(crate) schemas: Schemas,
    /// The brokers that were unresponsive when an earlier run read a part that this one shows again.
    pub(crate) missing_brokers: BTreeSet<i32>,
}

impl Context {
    /// Begins a command line for this cluster.
    pub(crate) fn command(&self) -> Command {
        self.quorate.clone()
    }

    /// The time to wait for the slowest broker. A document goes out without its data, and the live view adds it.
    pub(crate) fn broker_wait(&self) -> Duration {
        Duration::from_millis(if self.is_live { 1000 } else { 100 })
    }
}

/// The state of an open page between the runs of its view: one value of each type.
#[derive(Default)]
pub(crate) struct Memory(Vec<Box<dyn Any>>);

impl Memory {
    pub(crate) fn get<T: Default + 'static>(&mut self) -> &mut T {
        if !self.0.iter().any(|value| value.is::<T>()) {
            self.0.push(Box::<T>::default());
        }
        self.0.iter_mut().find_map(|value| value.downcast_mut()).expect("the value is present")
    }
}
