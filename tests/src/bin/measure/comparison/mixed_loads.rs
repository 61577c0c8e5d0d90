//! The rounds with several clients, or with one that reads its records from a pipe.

use std::{
    hash::{DefaultHasher, Hasher as _},
    io::Write as _,
    panic::resume_unwind,
    process::Stdio,
    sync::LazyLock,
    thread::{self, ScopedJoinHandle},
    time::{Duration, Instant},
};

use super::loads::{BYTES, Job, Load, Target, named};
use crate::{
    generator::{self, Figures, MEGABYTES},
    storage::evict_behind,
};

/// A small producer with its consumer. It has a connection to each network thread of a small machine.
const QUIET_CLIENT: &str = "quorate-load latency --connections 4 --rate 200 --record-bytes 100 \
    --lead-in 0.3 --seconds 300 --timeout 30 --until-eof";
const QUIET_CLIENT_LEAD_IN: Duration = Duration::from_millis(300);
/// The topic that a new cluster is checked with. It has the cluster's default durability.
const QUIET_TOPIC: &str = "first";

/// Lines of about 1 KB. They repeat after more bytes than a batch has.
static JSON: LazyLock<String> = LazyLock::new(|| {
    let mut random = DefaultHasher::new();
    let mut event = |_| {
        random.write_u8(0);
        let number = random.finish();
        let (user, item, time) = (number % 1_000_000, (number >> 20) % 1000, (number >> 40) % 5000);
        format!(r#"{{"user":{user},"action":"view","page":"/item/{item}","duration_ms":{time}}}"#)
    };
    (0..4000).map(|_| format!("[{}]\n", (0..14).map(&mut event).collect::<Vec<_>>().join(","))).collect()
});

impl Job {
    /// Feeds JSON to kcat for the time of the round. The bytes are those before the compression.
    pub(super) fn produce_json(self, target: &Target) -> Figures {
        let (json, mut command) = (JSON.as_bytes(), self.program(target, &self.command()));
        let mut kcat = command.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("kcat");
        let (mut input, begun, mut bytes) = (kcat.stdin.take().expect("a pipe"), Instant::now(), 0.0);
        let out = thread::scope(|scope| {
            let out = scope.spawn(|| kcat.wait_with_output().expect("kcat"));
            while begun.elapsed().as_secs_f64() < self.seconds && input.write_all(json).is_ok() {
                bytes += json.len() as f64;
            }
            drop(input);
            join(out)
        });
        assert!(out.status.success(), "kcat: {}", String::from_utf8_lossy(&out.stderr));
        named([(MEGABYTES, bytes / 1e6 / begun.elapsed().as_secs_f64()), (BYTES, bytes)])
    }

    /// Reads the topic once.
    pub(super) fn read_from_disk(self, target: &Target) -> Figures {
        let mut figures = Figures::new();
        evict_behind(&target.first_partition(), target.pids[0], || {
            figures = Self { load: Load::Consume, ..self }.run(target, None);
        });
        figures
    }

    /// Adds the latencies that a client of another topic has during `load` to its figures.
    pub(super) fn beside_quiet_client(self, target: &Target, load: impl FnOnce() -> Figures) -> Figures {
        let mut command = self.program(&target.with_topic(QUIET_TOPIC), QUIET_CLIENT);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let client = command.spawn().expect("quorate-load");
        thread::sleep(QUIET_CLIENT_LEAD_IN);
        let loaded = load();
        let out = client.wait_with_output().expect("quorate-load");
        assert!(out.status.success(), "the quiet client: {}", String::from_utf8_lossy(&out.stderr));
        let mut figures = generator::figures(&String::from_utf8_lossy(&out.stdout));
        figures.extend(loaded);
        figures
    }

    /// The time lasts until each consumer has all records. The bytes are those of the producer.
    pub(super) fn with_consumers(self, target: &Target) -> Figures {
        let begun = Instant::now();
        thread::scope(|scope| {
            let clients = [Load::Consume, Load::Consume, Load::Consume, Load::Produce]
                .map(|load| scope.spawn(move || Self { load, ..self }.run(target, None)));
            for client in clients {
                join(client);
            }
        });
        let bytes = self.bytes as f64;
        named([(MEGABYTES, bytes / 1e6 / begun.elapsed().as_secs_f64()), (BYTES, bytes)])
    }
}

pub(super) fn join<T>(thread: ScopedJoinHandle<T>) -> T {
    thread.join().unwrap_or_else(|failure| resume_unwind(failure))
}
