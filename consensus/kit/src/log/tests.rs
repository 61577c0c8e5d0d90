use std::{path::Path, time::Duration};

use bytes::Bytes;
use quorate_consensus::{
    Chain, LogId,
    ids::{Epoch, LogIndex, NodeId},
    runtime::{
        Disk, Open, Runtime,
        simulated::{Crash, Fault},
    },
};

use super::{
    Entry, HardState, Log, LogConfig, LogError, LogPosition, LogWrite,
    format::{FileId, Header, Record, decode_batch, encode_batch},
};
use crate::{codec::slice, disk::read_file, testing::Machine};

const DIR: &str = "/data/consensus/log";
const LOG: LogId = LogId([9; 16]);

fn config(snapshot: Option<LogPosition>) -> LogConfig {
    LogConfig { dir: DIR.into(), log: LOG, segment_bytes: 600, snapshot, must_exist: false }
}

async fn open(process: &Runtime, snapshot: Option<LogPosition>) -> Result<Log, LogError> {
    Log::open(config(snapshot), process).await
}

fn entry(index: u64, epoch: u64, data: &str) -> Entry {
    Entry { index: LogIndex(index), epoch: Epoch(epoch), kind: 0, data: Bytes::from(data.to_owned()) }
}

fn hard_state(term: u64, node: Option<i32>, commit: u64) -> HardState {
    HardState { term, voted_for: node.map(NodeId), commit: LogIndex(commit) }
}

fn log_write(entries: Vec<Entry>, hard_state: Option<HardState>) -> LogWrite {
    LogWrite { truncate_after: None, entries, hard_state }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Contents {
    base: LogPosition,
    last: LogPosition,
    hard_state: HardState,
    entries: Vec<Entry>,
}

fn contents(log: &Log) -> Contents {
    let (base, last) = (log.base(), log.last());
    let entries = log.entries(base.index.next(), last.index, u64::MAX).unwrap();
    assert_eq!(entries.len() as u64, last.index.0 - base.index.0);
    let mut chain = base.chain;
    for entry in &entries {
        chain = chain.link(entry.epoch, entry.published());
        assert_eq!(log.position(entry.index).unwrap().chain, chain);
    }
    Contents { base, last, hard_state: log.hard_state(), entries }
}

/// Returns the part of the contents that must survive a crash. Compaction may or may not.
fn durable(contents: &Contents) -> (LogPosition, HardState) {
    (contents.last, contents.hard_state)
}

#[tokio::test(start_paused = true)]
async fn a_restart_recovers_what_was_written() {
    let machine = Machine::new(1);
    let process = machine.process();
    let log = open(&process, None).await.unwrap();
    for index in 1..=40 {
        let written = log_write(
            vec![entry(index, 3, &format!("entry {index}"))],
            Some(hard_state(3, Some(0), index - 1)),
        );
        log.write(written).await.unwrap();
    }
    let before = contents(&log);
    assert!(machine.disk.list(Path::new(DIR)).unwrap().len() > 4, "several segments");
    machine.crash(&process, Crash::PowerLoss);
    let process = machine.process();
    assert_eq!(contents(&open(&process, None).await.unwrap()), before);
}

#[tokio::test(start_paused = true)]
async fn an_entry_replaces_all_older_ones_from_its_index_on() {
    let machine = Machine::new(1);
    let process = machine.process();
    let log = open(&process, None).await.unwrap();
    let old = (1..=5).map(|index| entry(index, 1, "old")).collect();
    log.write(log_write(old, Some(hard_state(1, None, 2)))).await.unwrap();
    log.write(log_write(vec![entry(4, 2, "new")], None)).await.unwrap();
    assert_eq!(log.last().index, LogIndex(4));
    log.write(LogWrite { truncate_after: Some(LogIndex(3)), ..LogWrite::default() }).await.unwrap();
    assert_eq!((log.last().index, log.last().epoch), (LogIndex(3), Epoch(1)));
    let before = contents(&log);
    machine.crash(&process, Crash::PowerLoss);
    assert_eq!(contents(&open(&machine.process(), None).await.unwrap()), before);
}

#[tokio::test(start_paused = true)]
async fn a_gap_and_the_replacement_of_a_committed_entry_are_rejected() {
    let machine = Machine::new(1);
    for rejected in [entry(5, 1, "gap"), entry(1, 2, "committed")] {
        let process = machine.process();
        let log = open(&process, None).await.unwrap();
        let first = (1..=3).map(|index| entry(index, 1, "x")).collect();
        if log.last().index.0 == 0 {
            log.write(log_write(first, Some(hard_state(1, None, 2)))).await.unwrap();
        }
        assert!(log.write(log_write(vec![rejected], None)).await.is_err());
        machine.crash(&process, Crash::PowerLoss);
    }
}

/// Performs every kind of write: several segments, a compaction, and a reset to a snapshot. Calls `acknowledged` after each step.
async fn write_all(
    log: &Log,
    snapshot: &mut Option<LogPosition>,
    mut acknowledged: impl FnMut(&Log),
) -> Result<(), LogError> {
    for index in 1..=12_u64 {
        let entries = vec![entry(index, index / 4 + 1, "some data of an entry")];
        log.write(log_write(entries, Some(hard_state(index / 4 + 1, Some(1), index.saturating_sub(3)))))
            .await?;
        acknowledged(log);
    }
    log.write(log_write(vec![], Some(hard_state(9, Some(2), 9)))).await?;
    acknowledged(log);
    let entries = (11..=14).map(|index| entry(index, 9, "another leader's")).collect();
    log.write(log_write(entries, None)).await?;
    acknowledged(log);
    *snapshot = log.position(LogIndex(9));
    log.compact(LogIndex(9)).await?;
    acknowledged(log);
    let ahead = LogPosition { index: LogIndex(50), epoch: Epoch(11), ..LogPosition::start(LOG) };
    *snapshot = Some(ahead);
    log.reset(ahead, hard_state(9, Some(2), 9)).await?;
    acknowledged(log);
    log.write(log_write(vec![entry(51, 12, "after the snapshot")], Some(hard_state(12, None, 50)))).await?;
    acknowledged(log);
    Ok(())
}

/// Cuts the power after `operations` and recovers the log. Returns whether all writes had completed.
async fn cut_power_after(operations: u64, crash: Crash, seed: u64) -> bool {
    let machine = Machine::new(seed);
    machine.disk.cut_power_after(operations);
    let process = machine.process();
    let mut seen = Vec::new();
    let mut snapshot = None;
    let finished = match open(&process, None).await {
        Ok(log) => write_all(&log, &mut snapshot, |log| seen.push(contents(log))).await.is_ok(),
        Err(_) => false,
    };
    machine.crash(&process, crash);
    let process = machine.process();
    let log = open(&process, snapshot).await.unwrap_or_else(|error| panic!("after {operations}: {error}"));
    let after = contents(&log);
    let acknowledged = seen.last().map(durable).unwrap_or((LogPosition::start(LOG), HardState::default()));
    let mut expected = Vec::new();
    let healthy = Machine::new(seed);
    let process = healthy.process();
    let log = open(&process, None).await.unwrap();
    write_all(&log, &mut None, |log| expected.push(durable(&contents(log)))).await.unwrap();
    let next = expected.get(seen.len()).copied().unwrap_or(acknowledged);
    let found = durable(&after);
    assert!(
        found == acknowledged || found == next,
        "after {operations} operations, {crash:?}: {found:?} is neither {acknowledged:?} nor {next:?}"
    );
    finished
}

#[tokio::test(start_paused = true)]
async fn a_power_loss_at_each_write_and_sync_loses_no_acknowledged_write() {
    let mut power_losses = 0;
    for crash in [Crash::PowerLoss, Crash::PowerLossDuringWriteback, Crash::Process] {
        let mut operations = 0;
        while !cut_power_after(operations, crash, operations).await {
            operations += 1;
            power_losses += 1;
        }
    }
    println!("cut the power at {power_losses} writes and syncs");
    assert!(power_losses > 150);
}

#[tokio::test(start_paused = true)]
async fn a_flipped_bit_in_an_acknowledged_write_makes_the_start_fail() {
    let machine = Machine::new(3);
    let process = machine.process();
    let log = open(&process, None).await.unwrap();
    for index in 1..=6 {
        log.write(log_write(vec![entry(index, 1, "data")], Some(hard_state(1, None, index - 1))))
            .await
            .unwrap();
    }
    log.close().await.unwrap();
    machine.crash(&process, Crash::PowerLoss);
    for name in machine.disk.list(Path::new(DIR)).unwrap() {
        let path = Path::new(DIR).join(&name);
        let Some(sequence) = name.strip_suffix(".log") else { continue };
        let length = machine.disk.open(&path, Open::Read).unwrap().len().unwrap();
        for offset in 0..length {
            let bit = u8::try_from(offset % 8).unwrap();
            machine.disk.flip_bit(&path, offset, bit).unwrap();
            let before = machine.disk.list(Path::new(DIR)).unwrap();
            let process = machine.process();
            let error = open(&process, None).await.err();
            let error = error
                .unwrap_or_else(|| panic!("the damage in {name} at offset {offset} was not found"))
                .to_string();
            assert!(error.contains(sequence), "{error}");
            assert_eq!(machine.disk.list(Path::new(DIR)).unwrap(), before, "no file was changed");
            machine.crash(&process, Crash::PowerLoss);
            machine.disk.flip_bit(&path, offset, bit).unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_torn_write_at_the_end_is_ignored() {
    let machine = Machine::new(3);
    let process = machine.process();
    let log = open(&process, None).await.unwrap();
    log.write(log_write(vec![entry(1, 1, "kept")], None)).await.unwrap();
    let before = contents(&log);
    machine.crash(&process, Crash::Process);
    let names = machine.disk.list(Path::new(DIR)).unwrap();
    let path = Path::new(DIR).join(names.first().unwrap());
    let file = machine.disk.open(&path, Open::Write).unwrap();
    file.write_at(&mut slice(b"QRBT the beginning of a batch"), file.len().unwrap()).unwrap();
    for _ in 0..2 {
        let process = machine.process();
        let log = open(&process, None).await.unwrap();
        assert_eq!(contents(&log), before);
        machine.crash(&process, Crash::Process);
    }
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_an_acknowledged_write_is_detected() {
    let machine = Machine::new(3);
    let process = machine.process();
    let log = open(&process, None).await.unwrap();
    log.write(log_write(vec![entry(1, 1, "one")], None)).await.unwrap();
    machine.disk.inject(".log", Fault::ForgetSync, 1);
    log.write(log_write(vec![entry(2, 1, "two")], None)).await.unwrap();
    log.close().await.unwrap();
    machine.crash(&process, Crash::PowerLoss);
    let error = open(&machine.process(), None).await.err().unwrap().to_string();
    assert!(error.contains("batch 2 was acknowledged"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_while_the_disk_is_full() {
    let machine = Machine::new(5);
    let process = machine.process();
    let log = open(&process, None).await.unwrap();
    log.write(log_write(vec![entry(1, 1, "one")], None)).await.unwrap();
    machine.disk.set_capacity(Some(200));
    let meanwhile = async {
        process.clock.sleep(Duration::from_secs(3)).await;
        assert!(log.write_problem().unwrap().starts_with("the disk is full"), "{:?}", log.write_problem());
        assert_eq!(log.last().index, LogIndex(1));
        machine.disk.set_capacity(None);
    };
    let (written, ()) = tokio::join!(log.write(log_write(vec![entry(2, 1, "two")], None)), meanwhile);
    written.unwrap();
    assert_eq!((log.write_problem(), log.last().index), (None, LogIndex(2)));
    machine.crash(&process, Crash::PowerLoss);
    assert_eq!(open(&machine.process(), None).await.unwrap().last().index, LogIndex(2));
}

#[tokio::test(start_paused = true)]
async fn a_failed_sync_is_never_retried() {
    let machine = Machine::new(5);
    let process = machine.process();
    let log = open(&process, None).await.unwrap();
    machine.disk.inject(".log", Fault::FailSync, 1);
    let error = log.write(log_write(vec![entry(1, 1, "one")], None)).await.unwrap_err();
    assert!(matches!(error, LogError::Storage(_)));
    let operations = machine.disk.operations();
    assert_eq!(log.write(log_write(vec![entry(1, 1, "one")], None)).await, Err(error));
    assert_eq!(machine.disk.operations(), operations);
    assert_eq!(log.last().index, LogIndex(0), "an entry that is not durable is not visible");
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_is_recovered_after_a_failed_sync_survives_a_power_loss() {
    for synced_entries in [0, 1, 20] {
        let machine = Machine::new(5);
        let process = machine.process();
        let log = open(&process, None).await.unwrap();
        for index in 1..=synced_entries {
            log.write(log_write(vec![entry(index, 1, "synced")], None)).await.unwrap();
        }
        // The next batch is the first of a new segment, or follows others.
        machine.crash(&process, Crash::Process);
        let process = machine.process();
        let log = open(&process, None).await.unwrap();
        if synced_entries == 1 {
            log.write(log_write(Vec::new(), Some(hard_state(1, None, 1)))).await.unwrap();
        }
        machine.disk.inject(".log", Fault::FailSync, 1);
        let last = entry(synced_entries + 1, 1, &"x".repeat(2000));
        log.write(log_write(vec![last.clone()], Some(hard_state(2, Some(3), 0)))).await.unwrap_err();
        machine.crash(&process, Crash::Process);
        let process = machine.process();
        let recovered = contents(&open(&process, None).await.unwrap());
        assert_eq!(recovered.entries.last(), Some(&last));
        machine.crash(&process, Crash::PowerLoss);
        assert_eq!(contents(&open(&machine.process(), None).await.unwrap()), recovered);
    }
}

#[tokio::test(start_paused = true)]
async fn another_log_an_unknown_file_and_a_missing_directory_are_rejected() {
    let machine = Machine::new(5);
    let process = machine.process();
    open(&process, None).await.unwrap();
    process.tasks.kill();
    let foreign = LogConfig { log: LogId([1; 16]), ..config(None) };
    assert!(matches!(Log::open(foreign, &machine.process()).await, Err(LogError::Foreign(_))));
    let path = Path::new(DIR).join("notes.txt");
    machine.disk.open(&path, Open::Write).unwrap();
    assert!(matches!(open(&machine.process(), None).await, Err(LogError::Foreign(_))));
    machine.disk.remove_dir_all(Path::new(DIR)).unwrap();
    let used = LogConfig { must_exist: true, ..config(None) };
    assert!(matches!(Log::open(used, &machine.process()).await, Err(LogError::Damaged(_))));
}

#[tokio::test(start_paused = true)]
async fn reading_a_damaged_entry_fails() {
    let machine = Machine::new(5);
    let process = machine.process();
    let log = open(&process, None).await.unwrap();
    log.write(log_write(vec![entry(1, 1, "the data")], None)).await.unwrap();
    let names = machine.disk.list(Path::new(DIR)).unwrap();
    let path = Path::new(DIR).join(names.first().unwrap());
    let bytes = read_file(&*machine.disk.open(&path, Open::Read).unwrap(), 1 << 20).unwrap();
    let at = bytes.windows(8).position(|window| window == b"the data").unwrap();
    machine.disk.flip_bit(&path, at as u64, 0).unwrap();
    assert!(matches!(log.entries(LogIndex(1), LogIndex(1), 100), Err(LogError::Damaged(_))));
}

proptest::proptest! {
    #[test]
    fn no_input_makes_the_decoders_panic(bytes in proptest::collection::vec(0_u8.., 0..300), cut in 0_usize..300) {
        let file = FileId([3; 16]);
        let _decoded = (Header::decode(&bytes).is_ok(), decode_batch(file, 5, &bytes).is_some());
        let entry = Record::Entry(entry(1, 1, "data"), Chain::default());
        let mut valid = encode_batch(file, 5, 1, &[entry]).unwrap().bytes;
        proptest::prop_assert!(decode_batch(file, 5, &valid).is_some());
        proptest::prop_assert!(decode_batch(file, 6, &valid).is_none(), "the checksum covers the position");
        if let (Some(byte), Some(other)) = (valid.get_mut(cut), bytes.first()) {
            *byte ^= other | 1;
            proptest::prop_assert!(decode_batch(file, 5, &valid).is_none());
        }
    }
}
