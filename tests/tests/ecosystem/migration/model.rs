//! An operator issues random commands in waves, and changes both clusters between them. After each success, the test compares the
//! clusters itself: they may differ only in what a flag has named. `MODEL_SEEDS=FIRST+COUNT` selects the seeds.
#![expect(clippy::disallowed_methods, reason = "an environment variable selects the seeds")]

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::runtime::Rng;
use quorate_tests::migration::{OPEN_AUTHORIZER, Side, start_pair};

const TOPICS: [&str; 4] = ["a1", "a2", "b1", "b2"];
const GROUPS: [&str; 2] = ["billing", "indexer"];
const STEPS: usize = 40;

struct Model {
    rng: Rng,
    source: Side,
    target: Side,
    /// By topic, the flags of the commands that have named it.
    flags: BTreeMap<&'static str, BTreeSet<&'static str>>,
    moves: usize,
}

impl Model {
    fn choose<T: Copy>(&self, items: &[T]) -> T {
        items[self.rng.below(items.len() as u64) as usize]
    }

    /// The state of a topic in the mirror; empty if it has none.
    fn state(&self, topic: &str) -> String {
        let status = self.target.json("mirror status");
        let topics = status["mirrors"][0]["topics"].as_array().cloned().unwrap_or_default();
        topics
            .iter()
            .find(|one| one["name"] == topic)
            .map_or("", |one| one["state"].as_str().unwrap())
            .to_owned()
    }

    /// Applications use the cluster that accepts writes. Administrators change either.
    fn change(&self) {
        let (topic, user) = (self.choose(&TOPICS), self.choose(&["bob", "eve"]));
        let state = self.state(topic);
        let live =
            if ["promoted", "returning"].contains(&state.as_str()) { &self.target } else { &self.source };
        let any = if state.is_empty() { &self.source } else { self.choose(&[&self.source, &self.target]) };
        match self.rng.below(7) {
            0..3 => live.produce(topic, &format!("{}", self.rng.below(1000))),
            3 | 4 => live.commit(self.choose(&GROUPS), topic, self.rng.below(6) as i64),
            5 => drop(any.quorate(&format!(
                "config set retention.ms={} --topic {topic}",
                self.choose(&["-1", "3600000", "604800000"])
            ))),
            _ => drop(any.quorate(&format!(
                "acl add {user} --operation Read --topic {topic}{}",
                self.choose(&["", " --deny"])
            ))),
        }
    }

    fn command(&mut self) {
        let verb = self.choose(&[
            "mirror create",
            "migrate",
            "migrate",
            "migrate",
            "mirror promote",
            "mirror return",
            "mirror return",
        ]);
        let pattern = self.choose(&["", "", "a*", "b*", "a1", "b2"]);
        let mut flags = Vec::from_iter(
            ["--accept access", "--accept configs", "--accept offsets"]
                .into_iter()
                .filter(|_| self.rng.below(3) == 0),
        );
        if verb.ends_with("ate") {
            flags.extend(
                ["--from latest", "--groups indexer", "--access"]
                    .into_iter()
                    .filter(|_| self.rng.below(4) == 0),
            );
        }
        let named = Vec::from_iter(
            TOPICS.into_iter().filter(|topic| topic.starts_with(pattern.trim_end_matches('*'))),
        );
        let before = Vec::from_iter(named.iter().map(|topic| self.state(topic)));
        let selection = if pattern.is_empty() { String::new() } else { format!(" --topics {pattern}") };
        let yes = if verb == "mirror create" { "" } else { " --yes" };
        let line = format!("{verb} source{selection}{yes} {}", flags.join(" "));
        let out = self.target.try_quorate(line.trim_end(), "");
        println!("{line} -> {}", out.stderr.lines().last().unwrap_or("ok"));
        for (topic, before) in named.into_iter().zip(before) {
            let after = self.state(topic);
            // An option stays with the topics that the mirror has.
            let options = flags.iter().filter(|flag| !flag.starts_with("--accept") && !after.is_empty());
            self.flags.entry(topic).or_default().extend(options);
            assert!(
                !out.ok || verb != "migrate" || ["promoted", "returning"].contains(&after.as_str()),
                "{topic} is {after:?}"
            );
            let sides = match after.as_str() {
                "promoted" => [&self.source, &self.target],
                _ => [&self.target, &self.source],
            };
            if out.ok && after != before && ["promoted", "returned"].contains(&after.as_str()) {
                let has = |flag| flags.contains(&flag) || self.flags[topic].contains(flag);
                compare(topic, sides, has, &out.stdout);
                self.moves += 1;
            }
        }
    }
}

fn compare(topic: &str, [origin, destination]: [&Side; 2], has: impl Fn(&'static str) -> bool, output: &str) {
    let [before, after] = [origin, destination].map(|side| side.values(topic));
    assert!(
        before == after || (has("--from latest") && (before.ends_with(&after) || after.ends_with(&before))),
        "{topic}: {before} / {after}\n{output}"
    );
    for group in GROUPS.into_iter().filter(|group| *group == "indexer" || !has("--groups indexer")) {
        let [before, after] = [origin, destination].map(|side| side.committed(group, topic));
        let is_reported = output.contains("keep their own offsets") || has("--accept offsets");
        assert!(
            before.is_none() || before == after || is_reported,
            "{topic}, {group}: {before:?} / {after:?}\n{output}"
        );
    }
    let [before, after] = [origin, destination]
        .map(|side| side.config(topic, "retention.ms").parse::<i64>().unwrap().cast_unsigned());
    assert!(after >= before || has("--accept configs"), "{topic}: retention {before} / {after}\n{output}");
    for user in ["bob", "eve", "nobody"] {
        let [before, after] = [origin, destination].map(|side| may_read(side, user, topic));
        assert!(before || !after || has("--accept access"), "{user} may now read {topic}\n{output}");
    }
}

/// Ignores the ACLs for all users, which are those of a fence.
fn may_read(side: &Side, user: &str, topic: &str) -> bool {
    let listed = side.json("acl list");
    let acls = listed["acls"].as_array().unwrap().iter();
    let acls =
        Vec::from_iter(acls.filter(|acl| acl["resource_name"] == topic && acl["principal"] != "User:*"));
    let own = Vec::from_iter(acls.iter().filter(|acl| acl["principal"] == format!("User:{user}").as_str()));
    let is_allowing =
        |acl: &&&serde_json::Value| acl["permission"].as_str().unwrap().eq_ignore_ascii_case("allow");
    acls.is_empty() || (!own.is_empty() && own.iter().all(is_allowing))
}

#[test]
fn a_command_succeeds_only_without_a_difference_that_no_flag_names() {
    let seeds = std::env::var("MODEL_SEEDS").unwrap_or_else(|_| "0+4".to_owned());
    let (first, count) = seeds.split_once('+').unwrap();
    let mut moves = 0;
    for seed in (first.parse().unwrap()..).take(count.parse().unwrap()) {
        println!("seed {seed}");
        let (_clusters, [source, target]) = start_pair(OPEN_AUTHORIZER);
        for topic in TOPICS {
            source.quorate(&format!("topic create {topic} --partitions 1"));
            source.produce(topic, "x y z");
        }
        let mut model = Model { rng: Rng::seeded(seed), source, target, flags: BTreeMap::new(), moves: 0 };
        for _ in 0..STEPS {
            if model.rng.below(5) < 2 { model.command() } else { model.change() }
        }
        moves += model.moves;
    }
    println!("{moves} moves of a topic were compared");
    assert!(moves > 0);
}
