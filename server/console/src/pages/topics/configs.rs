//! The configs of a topic with their sources.

use quorate_client::resource_configs::Resource;

use crate::{
    context::Context,
    error::Error,
    pages::{
        configs::with_table,
        topic_heading::{self, Tab},
    },
    ui::Page,
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let name = context.params.required("name")?.to_owned();
    let page = topic_heading::page(&name, Tab::Configs);
    with_table(context, page, &Resource::Topic(name), "/topic/configs").await
}
