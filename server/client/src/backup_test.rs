//! Stores backups on a disk that fails or loses its power.

use std::sync::Arc;

use quorate_consensus::runtime::{
    Clock, Rng, create_dir_durably, replace_file,
    simulated::{Crash, Fault, SimulatedDisk},
};
use quorate_metadata::{
    Image,
    image::{BootstrapMetadata, DurabilityLevel},
    snapshot,
};

use super::*;

const PATH: &str = "/backups/latest";

fn file(cluster: u64, created_ms: i64) -> BackupFile {
    let cluster = Rng::seeded(cluster).uuid();
    let bootstrap = Some(BootstrapMetadata { cluster, generation: 1, durability: DurabilityLevel::Synced });
    let content =
        backup::encode(&snapshot::encode(Image { bootstrap, ..Image::default() }.into()), created_ms);
    BackupFile { backup: backup::decode(&content).unwrap(), content }
}

fn disk_with(content: &[u8], seed: u64) -> (SimulatedDisk, Runtime) {
    let disk = SimulatedDisk::new(Clock::system(), Rng::seeded(seed));
    create_dir_durably(&disk, "/backups".as_ref()).unwrap();
    replace_file(&disk, PATH.as_ref(), content).unwrap();
    (disk.clone(), Runtime { disk: Arc::new(disk), ..Runtime::real() })
}

fn stored(disk: &SimulatedDisk) -> Vec<u8> {
    read_file(disk, PATH.as_ref(), FILE_BYTES_MAX).unwrap()
}

#[tokio::test]
async fn a_power_loss_leaves_the_old_backup_or_the_new_one() {
    let (old, new, mut outcomes) = (file(1, 1), file(1, 2), [false; 2]);
    for seed in 0..200 {
        let (disk, runtime) = disk_with(&old.content, seed);
        disk.cut_power_after(seed % 20);
        let is_stored = new.store(&runtime, PATH.as_ref()).is_ok();
        disk.crash(if seed < 20 { Crash::PowerLoss } else { Crash::PowerLossDuringWriteback });
        assert!(stored(&disk) == new.content || (!is_stored && stored(&disk) == old.content), "seed {seed}");
        outcomes[usize::from(is_stored)] = true;
    }
    assert_eq!(outcomes, [true; 2]);
}

#[tokio::test]
async fn a_full_or_failing_disk_keeps_the_old_backup_and_no_other_file() {
    let old = file(1, 1);
    for fault in [None, Some(Fault::FailRead), Some(Fault::FailWrite), Some(Fault::FailSync)] {
        let (disk, runtime) = disk_with(&old.content, 1);
        match fault {
            Some(fault) => disk.inject("backups", fault, 1),
            None => disk.set_capacity(Some(disk.used_bytes())),
        }
        assert!(file(1, 2).store(&runtime, PATH.as_ref()).is_err(), "{fault:?}");
        assert_eq!(stored(&disk), old.content);
        assert_eq!(disk.list("/backups".as_ref()).unwrap(), ["latest"]);
    }
}

#[tokio::test]
async fn only_an_unusable_backup_or_one_of_the_same_cluster_is_replaced() {
    let (new, mut later) = (file(1, 2), Image::clone(&file(1, 1).backup.image));
    later.features.insert(quorate_metadata::version::FEATURE.into(), 999);
    for (existing, refusal) in [
        (Vec::new(), None),
        (file(2, 1).content[..50].to_vec(), None),
        (file(2, 1).content, Some("another cluster")),
        (backup::encode(&snapshot::encode(later.into()), 1), Some("newer release")),
        (b"node.id=1\n".to_vec(), Some("not a backup")),
    ] {
        let (disk, runtime) = disk_with(&existing, 1);
        let result = new.store(&runtime, PATH.as_ref());
        assert!(format!("{result:?}").contains(refusal.unwrap_or("Ok")), "{result:?}");
        assert_eq!(&stored(&disk), if refusal.is_some() { &existing } else { &new.content });
    }
}
