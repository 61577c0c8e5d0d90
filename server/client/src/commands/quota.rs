//! `quorate quota`: sets, deletes and lists the quotas of clients.

use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey};
use serde_json::{Value, json};

use super::args::QuotaCommand;
use crate::{
    Error,
    cluster::ClusterClient,
    quotas,
    terminal::{
        Output,
        table::{Row, cell_or},
    },
};

pub(super) async fn run(command: &QuotaCommand, cluster: &mut ClusterClient) -> Result<Output, Error> {
    match command {
        QuotaCommand::Set { entity, quotas, .. } => {
            let entity = entity.entity();
            quotas::try_alter(cluster, &entity, quotas.iter().map(|(key, value)| (*key, Some(*value))))
                .await?;
            let items = quotas.iter().map(|(key, value)| row(&entity, *key, *value).fields);
            let lines = quotas.iter().map(|(key, value)| format!("set {key}={value} for {entity}"));
            Ok(Output::lines(json!({ "quotas": Vec::from_iter(items) }), lines))
        }
        QuotaCommand::Delete { entity, keys, .. } => {
            let entity = entity.entity();
            let deleted = quotas::try_delete(cluster, &entity, keys).await?;
            let items = deleted.iter().map(|(key, value)| row(&entity, *key, *value).fields);
            let lines = deleted.iter().map(|(key, value)| format!("deleted {key}={value} of {entity}"));
            Ok(Output::lines(json!({ "quotas": Vec::from_iter(items) }), lines))
        }
        QuotaCommand::List(_) => {
            let listed = cluster.with_retries(quotas::list).await?;
            let rows = listed.iter().map(|(entity, key, value)| row(entity, *key, *value));
            Ok(Output::table("quotas", ["USER", "CLIENT-ID", "IP", "QUOTA", "VALUE"], rows))
        }
    }
}

fn row(QuotaEntity { user, client_id, ip, .. }: &QuotaEntity, key: QuotaKey, value: f64) -> Row<5> {
    let name = |part: &Option<EntityName>| match part {
        Some(EntityName::Named(name)) => Some(name.to_string()),
        _ => None,
    };
    let is_default = |part: &Option<EntityName>| matches!(part, Some(EntityName::Default));
    let cell = |part| cell_or(name(part), if is_default(part) { "<default>" } else { "-" });
    // A whole number has no fraction, so that it fits into the integers of a script.
    let number = value.to_string().parse::<u64>().map_or(Value::from(value), Value::from);
    let row = row! {
        "user": name(user) => cell(user), "client_id": name(client_id) => cell(client_id),
        "ip": name(ip) => cell(ip), "key": key.to_string(), "value": number => value.to_string(),
    };
    row.with(json!({
        "default_user": is_default(user), "default_client_id": is_default(client_id), "default_ip": is_default(ip),
    }))
}
