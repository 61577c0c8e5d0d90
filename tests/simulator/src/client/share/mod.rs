//! The members of share groups, and their operator.

mod history;
mod member;
mod operator;
mod session;

pub(crate) use history::{
    AcknowledgeType, Acknowledgements, Delivery, Exchange, RecordId, ShareEvent, ShareHistory,
};
use quorate_core::metadata::{Image, configs::resource_type::GROUP};

pub(super) use self::member::Member;
use self::operator::Operator;
use super::{ClusterClient, SharedHistory, admin::Admin};
use crate::{
    node::Shared,
    share_groups::ShareGroup,
    topics::{DEAD_LETTERS, JOBS},
};

/// Creates the topics that no producer creates in time, and configures the groups.
pub(crate) fn configure(shared: &Shared) {
    let (mut client, groups) = (ClusterClient::new(shared, "admin", 299), shared.share_groups.clone());
    shared.tasks.spawn(async move {
        for topic in [DEAD_LETTERS, JOBS] {
            while client.metadata(&topic).await.is_none() {
                client.pause().await;
            }
        }
        let mut admin = Admin::new(Vec::new(), client, SharedHistory::default());
        for group in groups {
            while admin.alter_configs((GROUP, group.name), &group.configs()).await.is_none() {
                admin.pause().await;
            }
        }
    });
}

pub(crate) fn is_configured(image: &Image, groups: &[ShareGroup]) -> bool {
    groups.iter().all(|group| image.group_configs.contains_key(group.name))
}

/// `adds_partitions` is false if the cluster may lose changes of its metadata.
pub(crate) fn start(shared: &Shared, history: &SharedHistory, adds_partitions: bool) {
    let mut numbers = 300..;
    let mut client = || {
        let number = numbers.next().unwrap_or_default();
        ClusterClient::new(shared, &format!("share{number}"), number)
    };
    for group in &shared.share_groups {
        for _ in 0..group.members {
            let member = Member::new(group.clone(), client(), history.clone(), shared.witness.clone());
            shared.tasks.spawn(member.run());
        }
        let operator = Operator { group: group.clone(), client: client(), history: history.clone() };
        shared.tasks.spawn(operator.run());
    }
    if adds_partitions {
        shared.tasks.spawn(operator::add_partitions(client(), history.clone()));
    }
}
