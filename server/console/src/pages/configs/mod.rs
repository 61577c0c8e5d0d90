//! The configs of the cluster, of brokers and of groups. The pages of topics use the same table and fields.

mod alter;
mod fields;
mod owner;
mod table;
mod views;

use crate::route::Route;

pub(super) use self::{fields::Edit, owner::broker_link, table::with_table};

pub(super) const ROUTES: &[Route] = &[
    Route::view("/cluster/configs", |context| Box::pin(views::cluster(context))),
    Route::view("/broker", |context| Box::pin(views::broker(context))),
    Route::view("/group/configs", |context| Box::pin(views::group(context))),
    Route::action(owner::ALTER_PATH, alter::ACTION),
];
