//! `quorate quota`: sets, deletes and lists the quotas of clients.

use quorate_metadata::security::EntityName;

use super::args::QuotaCommand;
use crate::{cluster::ClusterClient, quotas, terminal::table::table};

pub(super) async fn run(command: &QuotaCommand, mut cluster: ClusterClient) -> Result<(), String> {
    match command {
        QuotaCommand::Set { entity, quotas, .. } => {
            let entity = entity.entity();
            quotas::alter(&mut cluster, &entity, quotas.iter().map(|(key, value)| (*key, Some(*value))))
                .await?;
            quotas.iter().for_each(|(key, value)| outputln!("set {key}={value} for {entity}"));
        }
        QuotaCommand::Delete { entity, keys, .. } => {
            let entity = entity.entity();
            for (key, value) in quotas::delete(&mut cluster, &entity, keys).await? {
                outputln!("deleted {key}={value} of {entity}");
            }
        }
        QuotaCommand::List(_) => {
            let rows = cluster.retry(quotas::list).await?.into_iter().map(|(entity, key, value)| {
                [
                    cell(entity.user),
                    cell(entity.client_id),
                    cell(entity.ip),
                    key.to_string(),
                    value.to_string(),
                ]
            });
            output!("{}", table(["USER", "CLIENT-ID", "IP", "QUOTA", "VALUE"], &rows.collect::<Vec<_>>()));
        }
    }
    Ok(())
}

fn cell(name: Option<EntityName>) -> String {
    match name {
        None => "-".to_owned(),
        Some(EntityName::Default) => "<default>".to_owned(),
        Some(EntityName::Named(name)) => name.to_string(),
    }
}
