//! Random joins, failures and changes. [`Coordinator::assert_exclusive`] follows each heartbeat.

use std::collections::BTreeSet;

use super::*;

const TOPOLOGY: &str = "0 in=clicks,views to=shuffle; 1 from=shuffle/3 in=users log=store";

fn step(group: &mut Coordinator, rng: &Rng, number: usize) {
    let pick = |count: usize| usize::try_from(rng.below(count as u64)).unwrap();
    let new_name = || format!("{}{number}", ["a", "b", "c"][pick(3)]);
    let Some(name) = group.clients.keys().nth(pick(group.clients.len().max(1))).cloned() else {
        group.heartbeat(&new_name());
        return;
    };
    match pick(40) {
        0..4 if group.clients.len() < 6 => {
            group.add(&new_name()).instance = (pick(2) == 0).then(|| format!("instance-{number}"));
        }
        4 => drop(group.leave(&name, -1)),
        5 => drop(group.clients.remove(&name)),
        6 | 7 => {
            // A static member may return in another process.
            if let Some(instance) = group.client(&name).instance.clone() {
                group.leave(&name, -2);
                group.add(&new_name()).instance = Some(instance);
            }
        }
        8 => group.fail_over(),
        9 => group.configure(&[("num.standby.replicas", ["0", "1", "2"][pick(3)])]),
        10 => group.set_topic(
            "clicks",
            (group.image.topic("clicks").unwrap().partitions.len() + 1).try_into().unwrap(),
        ),
        11 => {
            group.accepts_appends = false;
            group.heartbeat(&name);
            group.wait(1500);
            group.accepts_appends = true;
        }
        12..15 => group.client(&name).is_slow ^= true,
        15..20 => drop(group.request(&name)),
        20..24 => group.wait([100, 1000, 10_000][pick(3)]),
        _ => drop(group.heartbeat(&name)),
    }
}

#[test]
fn tasks_are_exclusive_throughout_and_all_assigned_in_the_end() {
    for seed in 0..150 {
        println!("seed {seed}");
        let topics = [("clicks", 2), ("views", 4), ("shuffle", 3), ("users", 2), ("store", 3)];
        let (mut group, rng) =
            (Coordinator::new(TOPOLOGY, &topics, &[("num.standby.replicas", "1")]), Rng::seeded(seed));
        (0..250).for_each(|number| step(&mut group, &rng, number));
        group.add("a");
        group.clients.values_mut().for_each(|client| client.is_slow = false);
        group.run(60_000);

        assert_eq!(group.group().state_name(), "Stable");
        let clicks = group.image.topic("clicks").unwrap().partitions.len();
        let owned: Vec<&Task> = group.clients.values().flat_map(|client| &client.owned).collect();
        let active = owned.iter().filter(|task| task.role == Role::Active).count();
        assert_eq!(active, clicks.max(4) + 3, "{:?}", group.owned());
        let processes: BTreeSet<&String> = group.clients.values().map(|client| &client.process).collect();
        let standbys =
            group.shard.streams_config.standbys(group.image.group_configs.get(GROUP).map(|own| &**own));
        assert_eq!(owned.len() - active, 3 * standbys.min(processes.len() - 1), "{:?}", group.owned());
        for client in group.clients.values() {
            let partitions: BTreeSet<&String> = client.endpoints.values().flatten().collect();
            assert_eq!(partitions.len(), clicks + 4 + 3 + 2);
            assert!(client.endpoints.keys().eq(processes.iter().copied()));
        }
    }
}

/// The cleaner compacts a prefix of the log, and may drop its tombstones. A follower then applies the rest.
#[test]
fn every_compacted_prefix_leads_to_the_same_group() {
    let topics = [("clicks", 2), ("views", 4), ("shuffle", 3), ("users", 2), ("store", 3)];
    let (mut group, rng) =
        (Coordinator::new(TOPOLOGY, &topics, &[("num.standby.replicas", "1")]), Rng::seeded(7));
    let mut history = BTreeMap::new();
    for number in 0..300 {
        step(&mut group, &rng, number);
        history.extend(group.log.values().cloned());
    }
    assert!(history.len() > 100);
    for &cleaned_end in history.keys() {
        let newest: BTreeMap<_, _> =
            history.range(..cleaned_end).map(|(offset, record)| (&record.key, offset)).collect();
        let mut shard = GroupShard::read(Values::DEFAULTS);
        for (offset, record) in &history {
            if *offset >= cleaned_end || (newest[&record.key] == offset && record.value.is_some()) {
                shard.apply(Offset(*offset), record).unwrap();
            }
        }
        assert_eq!(shard.groups.logged, group.shard.groups.logged);
    }
}
