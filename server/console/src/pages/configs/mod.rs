//! The configs of the cluster, of brokers and of groups. The pages of topics use the same table and fields.

mod alter;
mod fields;
mod owner;
mod table;
mod views;

use crate::route::{Handler, Route};

pub(super) use self::{fields::Edit, owner::broker_link, table::with_table};

pub(super) const ROUTES: &[Route] = &[
    ("/cluster/configs", Handler::View(|context| Box::pin(views::cluster(context)))),
    ("/broker", Handler::View(|context| Box::pin(views::broker(context)))),
    ("/group/configs", Handler::View(|context| Box::pin(views::group(context)))),
    (owner::ALTER_PATH, Handler::Action(alter::ACTION)),
];
