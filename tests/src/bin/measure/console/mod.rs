//! Measures the console: the size and time of its pages, and the cost of live views for a producer.

mod live_view;

use std::{iter::repeat_n, ops::Range, thread, time::Duration};

use quorate_core::{
    protocol::{
        bodies::{CreateTopicsRequest, create_topics_request::CreatableTopic, topic_name},
        client::Client,
    },
    runtime::Runtime,
};
use quorate_tests::{
    browser::{ENABLE_CONSOLE, node_js},
    cluster::{Backend, Cluster},
};

use self::live_view::LiveView;
use super::{
    generator::{self, RECORDS},
    machine::{ProcessCpu, drain_disks, wait_idle},
    median, numbers, output,
};

const TOPICS: usize = 10_000;
const TOPIC_PARTITIONS: i32 = 10;
const TOPICS_PER_REQUEST: usize = 1000;
const GROUPS: usize = 1000;

const CONSOLE_THREAD: &str = "console";
const TIMEOUT: Duration = Duration::from_secs(60);
const IDLE_TIME: Duration = Duration::from_secs(3);

/// Twenty streams on node 1. The producer writes to `topic-0`, for which `group-0` has offsets.
const VIEWS: [(&str, usize); 7] = [
    ("/live/", 4),
    ("/live/consensus", 2),
    ("/live/topics", 3),
    ("/live/topic?name=topic-0", 3),
    ("/live/groups", 2),
    ("/live/group?id=group-0", 2),
    ("/records/follow?topic=topic-0&from=live", 4),
];

/// Small requests without fsyncs use all cores, so that any CPU time of the console lowers the rate.
const PRODUCER: &str = "produce --topic topic-0 --partitions 3 --connections 3 --depth 64 --record-bytes 100 \
                        --batch-records 1";
/// Three intervals of a live view. The samples of a live tail may be further apart than one.
const ROUND_SECONDS: f64 = 6.0;
const LEAD_IN_SECONDS: f64 = 0.5;
const PAIRS: usize = 16;

struct Console {
    cluster: Cluster,
    pids: Vec<u32>,
    port: u16,
}

struct Round {
    records_per_second: f64,
    console_cores: f64,
}

pub(super) fn table() {
    let console = Console::start();
    println!("the console of three empty nodes");
    console.idle("before the first page");
    console.pages();
    println!("with one topic and one group");
    console.fill(0..1);
    console.producer();
    println!("with 10,000 topics, 100,000 partitions and 1,000 groups");
    console.fill(1..TOPICS);
    console.pages();
    console.producer();
    console.idle("after the last page has closed");
}

/// The part of [`table`] without a producer.
pub(super) fn first_pages() {
    let console = Console::start();
    println!("the console of three empty nodes");
    console.idle("before the first page");
    console.pages();
    println!("with 10,000 topics, 100,000 partitions and 1,000 groups");
    console.fill(0..TOPICS);
    console.pages();
}

impl Console {
    fn start() -> Self {
        let configs = format!("{ENABLE_CONSOLE}quorate.durability=replicated\n");
        let mut cluster = Cluster::start_with(3, &Backend::Raftrs, &configs);
        cluster.wait_ready();
        let pids = cluster.ids().into_iter().map(|id| cluster.node(id).pid()).collect();
        Self { pids, port: cluster.node(1).http_port(), cluster }
    }

    /// Creates numbered topics. Each of the first ones gets a group with an offset for each partition.
    fn fill(&self, numbers: Range<usize>) {
        let bootstrap = self.cluster.bootstrap();
        create_topics(bootstrap.split(',').next().expect("a broker"), numbers.clone());
        for number in numbers.take_while(|number| *number < GROUPS) {
            let (group, topic) = (format!("group-{number}"), format!("--topic=topic-{number}"));
            let reset = ["group", "reset-offsets", &group, &topic, "--to-earliest", "--execute"];
            let out = self.cluster.quorate(&reset, "");
            assert!(out.ok, "{out:?}");
        }
        wait_idle(&self.pids, TIMEOUT);
    }

    fn pages(&self) {
        for path in ["/", "/topics", "/groups"] {
            let loads =
                numbers(node_js().args(["page-load.js", &format!("http://127.0.0.1:{}{path}", self.port)]));
            let [kilobytes, rendered, received] =
                [0, 1, 2].map(|at| sorted(loads.chunks(3).map(|load| load[at])));
            println!(
                "  {path:<8} {:4.0} KB with assets, HTML after {:3.0} ms, rendered after {:3.0} ms (max {:.0})",
                median(&kilobytes),
                median(&received),
                median(&rendered),
                rendered[rendered.len() - 1],
            );
        }
    }

    fn idle(&self, moment: &str) {
        wait_idle(&self.pids, TIMEOUT);
        let cpu = ProcessCpu::now(&self.pids);
        thread::sleep(IDLE_TIME);
        let microseconds = cpu.used_by(CONSOLE_THREAD) * 1e6;
        println!("  {moment}: {microseconds:.0} µs of CPU of the console's threads in {IDLE_TIME:?}");
    }

    /// The order within the pairs alternates, so that a drift of the machine cancels out.
    fn producer(&self) {
        self.round(false);
        let (mut without, mut with) = (Vec::new(), Vec::new());
        for has_views in [false, true, true, false].repeat(PAIRS / 2) {
            let rounds = if has_views { &mut with } else { &mut without };
            rounds.push(self.round(has_views));
        }
        let rate = |rounds: &[Round]| median(&sorted(rounds.iter().map(|round| round.records_per_second)));
        let ratios = with.iter().zip(&without).map(|(a, b)| a.records_per_second / b.records_per_second);
        let costs = sorted(ratios.map(|ratio| (1.0 - ratio) * 100.0));
        println!("  producer: {:.0} records/s, and {:.0} with 20 live views", rate(&without), rate(&with));
        println!(
            "  cost of the views: {:.1} % (median of {PAIRS} pairs, quartiles {:.1} and {:.1})",
            median(&costs),
            costs[PAIRS / 4],
            costs[PAIRS - 1 - PAIRS / 4],
        );
        let cores = median(&sorted(with.iter().map(|round| round.console_cores)));
        println!("  the console's thread meanwhile: {:.1} % of a core", cores * 100.0);
    }

    fn round(&self, has_views: bool) -> Round {
        drain_disks();
        let paths = VIEWS.iter().filter(|_| has_views).flat_map(|(path, count)| repeat_n(path, *count));
        let views: Vec<_> = paths.map(|path| LiveView::open(self.port, path)).collect();
        let cpu = ProcessCpu::now(&self.pids);
        let args = format!("{PRODUCER} --lead-in {LEAD_IN_SECONDS} --seconds {ROUND_SECONDS}");
        let figures = generator::figures(&output(&mut generator::command(&args, &self.cluster.bootstrap())));
        let console_cores = cpu.used_by(CONSOLE_THREAD) / (LEAD_IN_SECONDS + ROUND_SECONDS);
        views.into_iter().for_each(LiveView::close);
        Round { records_per_second: figures[RECORDS], console_cores }
    }
}

#[tokio::main(flavor = "current_thread")]
async fn create_topics(address: &str, numbers: Range<usize>) {
    let client = Client::connect(&Runtime::real(), address, "measure", TIMEOUT).await.expect("a connection");
    let topic = CreatableTopic::default().with_num_partitions(TOPIC_PARTITIONS).with_replication_factor(3);
    let named = |number| topic.clone().with_name(topic_name(format!("topic-{number}")));
    for topics in numbers.map(named).collect::<Vec<_>>().chunks(TOPICS_PER_REQUEST) {
        let request = CreateTopicsRequest::default().with_topics(topics.to_vec());
        let created = client.call(&request, TIMEOUT).await.expect("a response").topics;
        assert_eq!(created.iter().find(|topic| topic.error_code != 0), None);
    }
}

fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}
