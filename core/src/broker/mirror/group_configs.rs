//! The changes that give a share group or a streams group the configs that it has in the source.

use crate::{
    broker::mirror_source::GroupKind,
    controller::{ConfigPlan, ConfigPlanner, plan_configs},
    metadata::{
        command::ConfigOperation,
        configs::{Configs, group_key, resource_type},
    },
};

/// A key with its new value; `None` deletes it.
pub(super) type Change = (String, Option<String>);

/// Returns the changes that this cluster accepts, and the other keys with the reasons. `source` has the values that are set
/// there. A group that `has_moved` only gets the keys that it lacks.
pub(super) fn plan(
    planner: ConfigPlanner<'_>,
    (group, kind): (&str, GroupKind),
    source: &Configs,
    has_moved: bool,
) -> (Vec<Change>, Vec<(String, String)>) {
    let none = Configs::new();
    let own = planner.image.group_configs.get(group).map_or(&none, |configs| &**configs);
    let changes = differences(own, source, kind, has_moved);
    if changes.is_empty() || rejection(planner, group, &changes).is_none() {
        return (changes, Vec::new());
    }
    let (mut accepted, mut rejected) = (Vec::new(), Vec::new());
    for change in changes {
        accepted.push(change);
        if let Some(reason) = rejection(planner, group, &accepted) {
            rejected.extend(accepted.pop().map(|(key, _)| (key, reason)));
        }
    }
    (accepted, rejected)
}

fn differences(own: &Configs, source: &Configs, kind: GroupKind, has_moved: bool) -> Vec<Change> {
    // A cluster stores booleans and the names of an enumeration in its own spelling.
    let is_equal = |key: &str, own: &str, value: &str| {
        own == value || group_key(key).and_then(|key| key.read(value)).is_ok_and(|value| value == own)
    };
    let set = source
        .iter()
        .filter(|(key, value)| own.get(*key).is_none_or(|own| !has_moved && !is_equal(key, own, value)));
    let deleted = own.keys().filter(|key| !has_moved && kind.has_config(key) && !source.contains_key(*key));
    let set = set.map(|(key, value)| (key.clone(), Some(value.clone())));
    deleted.map(|key| (key.clone(), None)).chain(set).collect()
}

pub(super) fn operation(value: Option<&String>) -> i8 {
    value.map_or(ConfigOperation::Delete, |_| ConfigOperation::Set) as i8
}

fn rejection(planner: ConfigPlanner<'_>, group: &str, changes: &[Change]) -> Option<String> {
    let changes = changes.iter().map(|(key, value)| (key.clone(), operation(value.as_ref()), value.clone()));
    let plans = [ConfigPlan {
        resource_type: resource_type::GROUP,
        resource_name: group.to_owned(),
        changes: changes.collect(),
        deletes_others: false,
    }];
    plan_configs(planner, &plans).next()?.err().map(|error| error.message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_follows_the_configs_of_its_type_until_it_has_moved() {
        let configs = |pairs: &[(&str, &str)]| {
            Configs::from_iter(pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())))
        };
        let own = configs(&[
            ("consumer.session.timeout.ms", "50000"),
            ("share.auto.offset.reset", "earliest"),
            ("share.delivery.count.limit", "3"),
            ("share.renew.acknowledge.enable", "false"),
        ]);
        let source = configs(&[
            ("errors.deadletterqueue.topic.name", "dlq.jobs"),
            ("share.delivery.count.limit", "4"),
            ("share.renew.acknowledge.enable", "FALSE"),
        ]);
        let changes = |has_moved| {
            let changes = differences(&own, &source, GroupKind::Share, has_moved).into_iter();
            Vec::from_iter(changes.map(|(key, value)| format!("{key}={}", value.unwrap_or_default())))
        };
        let added = "errors.deadletterqueue.topic.name=dlq.jobs";
        assert_eq!(changes(false), ["share.auto.offset.reset=", added, "share.delivery.count.limit=4"]);
        assert_eq!(changes(true), [added]);
    }
}
