//! `quorate quota`: sets, deletes and lists the quotas of clients.

use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey};
use serde_json::{Value, json};

use super::args::QuotaCommand;
use crate::{
    cluster::ClusterClient,
    quotas,
    terminal::{json, table::table},
};

pub(super) async fn run(command: &QuotaCommand, mut cluster: ClusterClient) -> Result<(), String> {
    match command {
        QuotaCommand::Set { entity, quotas, .. } => {
            let entity = entity.entity();
            quotas::alter(&mut cluster, &entity, quotas.iter().map(|(key, value)| (*key, Some(*value))))
                .await?;
            print_json(quotas.iter().map(|(key, value)| (&entity, *key, *value)));
            quotas.iter().for_each(|(key, value)| textln!("set {key}={value} for {entity}"));
        }
        QuotaCommand::Delete { entity, keys, .. } => {
            let entity = entity.entity();
            let deleted = quotas::delete(&mut cluster, &entity, keys).await?;
            print_json(deleted.iter().map(|(key, value)| (&entity, *key, *value)));
            for (key, value) in deleted {
                textln!("deleted {key}={value} of {entity}");
            }
        }
        QuotaCommand::List(_) => {
            let listed = cluster.retry(quotas::list).await?;
            print_json(listed.iter().map(|(entity, key, value)| (entity, *key, *value)));
            let rows = listed.into_iter().map(|(entity, key, value)| {
                [
                    cell(entity.user),
                    cell(entity.client_id),
                    cell(entity.ip),
                    key.to_string(),
                    value.to_string(),
                ]
            });
            text!("{}", table(["USER", "CLIENT-ID", "IP", "QUOTA", "VALUE"], &rows.collect::<Vec<_>>()));
        }
    }
    Ok(())
}

fn print_json<'a>(quotas: impl Iterator<Item = (&'a QuotaEntity, QuotaKey, f64)>) {
    let name = |part: &Option<EntityName>| match part {
        Some(EntityName::Named(name)) => Some(name.to_string()),
        _ => None,
    };
    let is_default = |part: &Option<EntityName>| matches!(part, Some(EntityName::Default));
    let items = quotas.map(|(entity, key, value)| {
        // A whole number has no fraction, so that it fits into the integers of a script.
        let value = value.to_string().parse::<u64>().map_or(Value::from(value), Value::from);
        json!({
            "user": name(&entity.user),
            "client_id": name(&entity.client_id),
            "ip": name(&entity.ip),
            "default_user": is_default(&entity.user),
            "default_client_id": is_default(&entity.client_id),
            "default_ip": is_default(&entity.ip),
            "key": key.to_string(),
            "value": value,
        })
    });
    json::print(json!({ "quotas": Vec::from_iter(items) }));
}

fn cell(name: Option<EntityName>) -> String {
    match name {
        None => "-".to_owned(),
        Some(EntityName::Default) => "<default>".to_owned(),
        Some(EntityName::Named(name)) => name.to_string(),
    }
}
