//! The components of pages: pure functions from data to HTML. The style sheets and scripts are in `assets`.
//!
//! `maud` escapes every string. Text from users also passes through [`text`] or a function built on it, which limits its
//! length and makes control characters visible.

mod assets;
mod blocks;
mod chart;
mod format;
mod forms;
mod layout;
mod lists;
mod page;
mod section;
mod table;
mod user_text;

pub use assets::asset;
pub use blocks::{
    Tone, absent, badge, button, card, card_with, columns, command, empty, facts, failure, muted, notice,
    progress, stat, stats, tabs, timeline, unavailable,
};
pub(crate) use blocks::{or_absent, tile};
pub use chart::{Series, Unit, chart};
pub use format::{byte_rate, duration, millis, number, rate, size, time};
pub use forms::{ENCODED_FIELD, Field, Form, filters, form, hidden};
pub use layout::{Chrome, Login, document, login};
pub use lists::{Paging, search, url};
pub use page::{Page, error_page, no_controller};
pub use section::Section;
pub use table::Table;
pub(crate) use table::{Order, SortLink};
pub use user_text::{is_invisible, link, message, plain, text, text_block, text_cut};
