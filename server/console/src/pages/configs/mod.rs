//! The configs of the cluster, of brokers, of groups and of topics.

mod actions;
mod owner;
mod views;

pub(super) use self::owner::broker_link;
use crate::route::{Handler, Route};

pub(super) const ROUTES: &[Route] = &[
    ("/cluster/configs", Handler::View(|context| Box::pin(views::cluster(context)))),
    ("/broker", Handler::View(|context| Box::pin(views::broker(context)))),
    ("/group/configs", Handler::View(|context| Box::pin(views::group(context)))),
    ("/topic/configs", Handler::View(|context| Box::pin(views::topic(context)))),
    (owner::ALTER_PATH, Handler::Action(actions::ALTER)),
    ("/topic/alter-config", Handler::Action(actions::ALTER_TOPIC)),
];
