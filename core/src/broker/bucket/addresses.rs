//! Tells a cluster that has restarted from a copy of its disks, while the owner of the bucket does not answer or is of an earlier
//! release. Both have the same metadata, but a copy that runs beside its original needs other addresses.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use super::{Bucket, backups::find};
use crate::{
    metadata::{backup, image::Endpoint},
    runtime::{Moment, Runtime},
    tiered::{backup::MetadataBackup, keys, store::StoreError},
};

/// Limits the downloads of the backup. A new broker finds its address before it reports a problem.
const READ_INTERVAL: Duration = Duration::from_secs(10);

type Addresses = BTreeSet<(String, u16)>;

/// The advertised addresses of the brokers in the owner's last backup of the metadata.
#[derive(Default)]
pub(in crate::broker) struct OwnerAddresses {
    /// `None` without a backup or before its first broker, and empty if it is unreadable.
    addresses: Option<Addresses>,
    /// As [`MetadataBackup::losses`].
    losses: u64,
    read_at: Option<Moment>,
}

impl OwnerAddresses {
    /// Returns whether one of the `running` endpoints has such an address. Also returns true if none is known, and for a
    /// cluster whose `losses` show a recovery or a restore since then.
    pub(in crate::broker) async fn admit(
        &mut self,
        (bucket, runtime): (&Bucket, &Runtime),
        running: &[Endpoint],
        losses: u64,
    ) -> Result<bool, StoreError> {
        let now = runtime.clock.now();
        if self.read_at.is_none_or(|read_at| now.since(read_at) >= READ_INTERVAL) {
            let object = find(bucket, keys::METADATA_BACKUP).await?;
            let decode =
                move || object.map(|object| read(&object.bytes).unwrap_or((Some(Addresses::new()), 0)));
            let Some(decoded) = runtime.tasks.run_blocking(decode).await else { return Ok(false) };
            let (addresses, losses) = decoded.unzip();
            (self.addresses, self.losses, self.read_at) =
                (addresses.flatten(), losses.unwrap_or(0), Some(now));
        }
        let Some(addresses) = &self.addresses else { return Ok(true) };
        Ok(losses > self.losses || running.iter().any(|endpoint| addresses.contains(&address(endpoint))))
    }
}

fn read(object: &[u8]) -> Option<(Option<Addresses>, u64)> {
    let stored = MetadataBackup::decode(object).ok()?;
    let image = backup::decode(&stored.file).ok()?.image;
    let all = image.brokers.values().flat_map(|broker| &broker.endpoints).map(address);
    Some(((!image.brokers.is_empty()).then(|| addresses(all)), stored.losses))
}

/// A loopback address is the same on every machine, so it counts only in a cluster without others.
fn addresses(all: impl Iterator<Item = (String, u16)>) -> Addresses {
    let is_loopback = |(host, _): &(String, u16)| {
        host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    };
    let (loopback, others): (Addresses, Addresses) = all.partition(is_loopback);
    if others.is_empty() { loopback } else { others }
}

fn address(endpoint: &Endpoint) -> (String, u16) {
    (endpoint.host.to_ascii_lowercase(), endpoint.port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loopback_address_identifies_only_a_cluster_without_others() {
        let hosts = |hosts: &[&str]| {
            let kept = addresses(hosts.iter().map(|host| ((*host).to_owned(), 9092)));
            Vec::from_iter(kept.into_iter().map(|(host, _)| host))
        };
        assert_eq!(hosts(&["localhost", "::1", "127.0.0.2", "kafka-1"]), ["kafka-1"]);
        assert_eq!(hosts(&["localhost", "::1"]), ["::1", "localhost"]);
    }
}
