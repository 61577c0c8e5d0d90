//! The pages of the console while a broker or the controller hangs, and the history in its charts.

use std::thread;

use quorate_core::protocol::history::DescribeHistoryRequest;
use quorate_tests::{
    backend::Backend,
    cluster::{Cluster, quorate, wait_for},
    requests,
};
use rustix::process::Signal;

use crate::console_guards::{TIMEOUT, Visitor};

const CONTROLLER: u32 = 1;
const OWN: u32 = 2;
const PEER: u32 = 3;
/// They are in different partitions of `__consumer_offsets`.
const GROUPS: [&str; 2] = ["group-a", "group-b"];
const NOTICE: &str = "Broker 3 does not respond";
/// These need no other broker, or only its status.
const OTHER_PAGES: &str = "/ /topics /topic/configs?name=t /users /acls /quotas /records?topic=t /consensus";

/// Each broker has one partition of the topic `t`, and coordinates one group.
struct Shop {
    cluster: Cluster,
    visitor: Visitor,
}

impl Shop {
    fn start() -> Self {
        let extra = "broker.session.timeout.ms=600000\noffsets.topic.num.partitions=2\noffsets.topic.replication.factor=2\n";
        let mut cluster = Cluster::prepare_apart(1, 2, &Backend::Raftrs, extra);
        cluster.node(OWN).set("quorate.console.enable", "true");
        [CONTROLLER, OWN, PEER].into_iter().for_each(|id| cluster.node(id).start());
        cluster.wait_ready();
        cluster.create_topic("t", 2, 1);
        let mut shop = Self { visitor: Visitor::at(&mut cluster, OWN), cluster };
        for (index, leader) in shop.cluster.leaders("t").into_iter().enumerate() {
            shop.run(&format!("produce t --partition {index} --value kept-by-{leader}"));
        }
        for group in GROUPS {
            shop.run(&format!("group reset-offsets {group} --topic t --to-earliest --execute"));
        }
        shop
    }

    fn run(&mut self, command: &str) {
        let command = format!("{command} -b {}", self.cluster.node(OWN).address());
        let output = quorate(&Vec::from_iter(command.split(' ')), "");
        assert!(output.ok, "{output:?}");
    }

    /// Repeats the request, because a busy machine can make any broker late.
    fn page(&self, url: &str, status: u16, parts: &[&str]) -> String {
        wait_for(&format!("{status} with {parts:?} at {url}"), TIMEOUT, || {
            let response = self.visitor.get(url);
            let (has_status, text) = (response.status == status, response.text());
            (has_status && parts.iter().all(|part| text.contains(part))).then_some(text)
        })
    }

    fn stream(&self, url: &str, parts: &[&str]) {
        for part in parts {
            assert!(self.visitor.get(url).contains(part), "{url} lacks {part}");
        }
    }

    fn has_pages(&self, urls: &str) {
        urls.split(' ').for_each(|url| drop(self.page(url, 200, &[])));
    }

    /// Returns the group of the console's broker, and that of the other.
    fn groups(&self) -> [&'static str; 2] {
        let [a, b] = GROUPS;
        if self.page(&format!("/group?id={a}"), 200, &[]).contains("Broker 2") { [a, b] } else { [b, a] }
    }
}

#[test]
fn charts_have_a_past_and_a_hanging_node_costs_only_its_rows() {
    let mut shop = Shop::start();
    let groups = shop.groups();
    documents_have_the_history(&mut shop, groups[1]);
    shop.cluster.node(PEER).signal(Signal::STOP);
    pages_lack_only_the_peer(&shop, groups);

    shop.cluster.node(CONTROLLER).signal(Signal::STOP);
    shop.page("/consensus", 200, &["No active controller"]);
    shop.page(
        "/reassignments",
        503,
        &["Cluster unavailable", "no active controller", "/retry/reassignments"],
    );
    shop.page("/groups", 200, &[NOTICE, groups[0]]);

    let controller = shop.cluster.node(CONTROLLER);
    controller.kill();
    controller.set("broker.session.timeout.ms", "1500");
    controller.start();
    shop.page("/topic?name=t", 200, &["1 offline"]);
    assert!(!shop.page("/groups", 200, &GROUPS).contains(NOTICE));
    shop.page("/topic/transactions?name=t", 200, &["1 partition without a leader"]);
    shop.stream("/records/search?topic=t", &["kept-by-2", "without a leader"]);
    shop.has_pages(OTHER_PAGES);
}

/// The traffic and the lag have ended before the pages open. The coordinator of `group` has no console.
fn documents_have_the_history(shop: &mut Shop, group: &str) {
    let mut request = DescribeHistoryRequest::default();
    request.group = Some(group.to_owned());
    let peer = shop.cluster.node(PEER).address();
    wait_for("a sample of the lag", TIMEOUT, || requests::send(&peer, &request)?.lags.pop());
    shop.run(&format!("group reset-offsets {group} --topic t --to-latest --execute"));
    shop.page(&format!("/group?id={group}"), 200, &["lags: now 0, peak 2.", "t-1: now 0, peak 1."]);
    for url in ["/", "/topic?name=t"] {
        wait_for("a past rate", TIMEOUT, || {
            let page = shop.page(url, 200, &["Records. Produced: now "]);
            let (_, label) = page.split_once("Records. Produced: now ").unwrap();
            let peak = label.split_once("peak ")?.1.split('/').next()?.parse::<f64>().ok()?;
            (peak > 0.0).then_some(())
        });
    }
}

fn pages_lack_only_the_peer(shop: &Shop, [own, other]: [&str; 2]) {
    let checks: [&(dyn Fn() + Sync); 12] = [
        &|| assert!(!shop.page("/groups", 200, &[NOTICE, own]).contains(other)),
        &|| shop.stream("/live/groups", &["1 without a response"]),
        &|| drop(shop.page(&format!("/group?id={own}"), 200, &[NOTICE, "no response", "≥ 1"])),
        &|| drop(shop.page(&format!("/group?id={other}"), 503, &["broker 3 at", "quorate doctor"])),
        &|| shop.stream(&format!("/live/group?id={other}"), &["data: Cluster unavailable: "]),
        &|| drop(shop.page("/topic?name=t", 200, &[NOTICE, "no response"])),
        &|| drop(shop.page("/topic/transactions?name=t", 200, &[NOTICE, "No transaction is open"])),
        &|| drop(shop.page("/topic/delete-records?name=t&before=end", 503, &["Cluster unavailable: "])),
        &|| drop(shop.page("/mirrors", 200, &[NOTICE, "No mirror exists"])),
        &|| shop.stream("/records/search?topic=t", &["kept-by-2"]),
        &|| shop.stream("/records/follow?topic=t&from=live", &["without a leader that responds"]),
        &|| shop.has_pages(&format!("{OTHER_PAGES} /transactions /reassignments")),
    ];
    thread::scope(|threads| checks.into_iter().for_each(|check| drop(threads.spawn(check))));
}
