//! Adopts [topics whose logs have survived](crate::metadata::lost_topics) a loss of metadata.
//!
//! A broker lists the logs of all brokers and plans the adoption, because a dedicated controller may have no credentials for
//! their listeners. The active controller only applies the command.

mod adoption;
mod during_pause;
mod survey;

pub(super) use self::{
    adoption::adopt_topics,
    during_pause::{adopt_internal_topics, hides_lost_logs, may_have_lost_logs, without_lost_topics},
    survey::local_logs,
};
