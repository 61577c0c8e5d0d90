//! The public methods of [`NodeContext`] as methods of [`Broker`]: `Deref` does not provide paths such as `Broker::image`.

use std::{path::PathBuf, sync::Arc};

use arc_swap::Guard;
use quorate_consensus::activation::ApplyProgress;

use super::{
    facade::Broker,
    node::{ControllerLocation, NodeContext},
};
use crate::{
    ids::{BrokerEpoch, LogIndex},
    metadata::Image,
    runtime::{Elapsed, Moment, watch},
};

macro_rules! delegate {
    ($(fn $name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)?;)+) => {$(
        #[doc = concat!("See [`NodeContext::", stringify!($name), "`].")]
        pub fn $name(&self, $($argument: $type),*) $(-> $result)? {
            NodeContext::$name(self, $($argument),*)
        }
    )+};
}

impl Broker {
    delegate! {
        fn image() -> Guard<Arc<Image>>;
        fn image_arc() -> Arc<Image>;
        fn is_image_loaded() -> bool;
        fn applied() -> watch::Receiver<ApplyProgress>;
        fn image_at(index: LogIndex, deadline: Moment) -> impl Future<Output = Result<Arc<Image>, Elapsed>>;
        fn broker_epoch() -> BrokerEpoch;
        fn setting(name: &str) -> Option<String>;
        fn controller_location() -> watch::Receiver<ControllerLocation>;
        fn hanging_disk() -> watch::Receiver<Option<PathBuf>>;
        fn hanging_disk_warning() -> Option<String>;
        fn fatal() -> watch::Receiver<Option<String>>;
        fn fail(reason: &str);
    }
}
