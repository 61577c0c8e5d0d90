use futures_util::FutureExt as _;
use rustix::io::Errno;

use super::*;
use crate::runtime::{
    Clock, Rng,
    simulated::{Fault, SimulatedDisk},
};

/// Monitors `/a`, `/a/metadata` and `/ab`.
fn monitored() -> (SimulatedDisk, MonitoredDisk) {
    let disk = SimulatedDisk::new(Clock::simulated(0).0, Rng::seeded(1));
    let dirs = ["/a", "/a/metadata", "/ab", "/a"].map(PathBuf::from);
    dirs.iter().for_each(|dir| disk.mount(dir).unwrap());
    (disk.clone(), MonitoredDisk::new(Arc::new(disk), &dirs))
}

fn write_sync_and_read(disk: &MonitoredDisk) -> io::Result<()> {
    let file = disk.open("/a/file".as_ref(), Open::Write)?;
    file.write_at(&mut [IoSlice::new(b"bytes")], 0)?;
    file.sync_now()?;
    file.read_at(&mut [0], 0).map(drop)
}

#[tokio::test]
async fn only_a_failed_write_or_sync_fails_a_directory() {
    for (fault, class) in [
        (Some(Fault::FailRead), ErrorClass::Unreadable),
        (Some(Fault::FailWrite), ErrorClass::Failed),
        (Some(Fault::FailSync), ErrorClass::Failed),
        (Some(Fault::NoDescriptor), ErrorClass::NoDescriptors),
        (Some(Fault::Denied), ErrorClass::Path),
        (None, ErrorClass::NoSpace),
    ] {
        let (disk, monitored) = monitored();
        match fault {
            Some(fault) => disk.inject("file", fault, 1),
            None => disk.set_capacity(Some(1)),
        }
        assert_eq!(ErrorClass::of(&write_sync_and_read(&monitored).unwrap_err()), class);
        for (dir, health) in monitored.directories() {
            let is_affected = |by| dir == Path::new("/a") && class == by;
            assert_eq!(health.failure().is_some(), is_affected(ErrorClass::Failed), "{class:?} {dir:?}");
            assert_eq!(health.is_full(), is_affected(ErrorClass::NoSpace), "{class:?} {dir:?}");
        }
    }
}

#[tokio::test]
async fn a_failed_sync_of_a_directory_is_recorded_unless_it_was_not_opened() {
    let (disk, monitored) = monitored();
    let (dir, health) = (Path::new("/ab"), monitored.health_of("/ab".as_ref()).unwrap());
    for fault in [Fault::NoDescriptor, Fault::Denied, Fault::FailSync] {
        disk.inject("/ab", fault, 1);
        monitored.sync_dir(dir).unwrap_err();
        assert_eq!(health.failure().is_some(), fault == Fault::FailSync);
    }
}

#[test]
fn a_sync_without_space_is_not_retriable() {
    let health = DiskHealth::default();
    let error = health.record_failed_sync("/a/file".as_ref(), Errno::NOSPC.into());
    assert_eq!(ErrorClass::of(&error), ErrorClass::Failed);
    assert!(health.may_have_lost_writes());
}

#[tokio::test]
async fn a_call_counts_for_the_innermost_directory_until_it_is_cancelled() {
    let (disk, monitored) = monitored();
    let busy = || {
        let busy =
            monitored.directories().filter(|(_, health)| health.oldest_round(CallKind::Foreground).is_some());
        busy.map(|(dir, health)| (dir.to_str().unwrap(), health.synced_bytes())).collect::<Vec<_>>()
    };
    let file = monitored.open("/a/metadata/file".as_ref(), Open::Write).unwrap();
    file.write_at(&mut [IoSlice::new(&[0; 100])], 0).unwrap();
    assert_eq!(busy(), []);
    disk.inject("file", Fault::HangSync, 1);
    let mut sync = file.sync();
    assert!((&mut sync).now_or_never().is_none());
    assert_eq!(busy(), [("/a/metadata", (100, 0))]);
    drop(sync);
    assert_eq!(busy(), []);
}

#[tokio::test]
async fn a_sync_of_the_file_system_has_no_time_limit() {
    let (disk, monitored) = monitored();
    let file = monitored.open("/a/file".as_ref(), Open::Write).unwrap();
    disk.inject("file", Fault::HangSync, 1);
    let mut sync = file.sync_file_system();
    assert!((&mut sync).now_or_never().is_none());
    let health = monitored.health_of("/a".as_ref()).unwrap();
    assert_eq!([CallKind::Foreground, CallKind::Background].map(|kind| health.oldest_round(kind)), [None; 2]);
}

#[tokio::test]
async fn every_sync_of_a_directory_fails_after_the_first() {
    let (disk, monitored) = monitored();
    let file = monitored.open("/a/file".as_ref(), Open::Write).unwrap();
    disk.inject("/a", Fault::FailSync, 1);
    for _ in 0..2 {
        assert_eq!(ErrorClass::of(&monitored.sync_dir("/a".as_ref()).unwrap_err()), ErrorClass::Failed);
    }
    assert!(file.sync_now().is_err() && file.sync().await.is_err() && file.sync_file_system().await.is_err());
    monitored.sync_dir("/ab".as_ref()).unwrap();
}
