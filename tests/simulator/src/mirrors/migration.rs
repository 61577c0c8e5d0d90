//! The steps of each [`Migration`].

use std::time::Duration;

use quorate_core::metadata::{
    Image,
    mirror::{EPOCH_DISTANCE, HaltReason},
    version::has_mirror_version,
};

use super::{
    Migration,
    Side::{self, East, West},
    State,
    faults::AimedFault,
    network::{Route, User},
    operator::Operator,
    procedures::Procedure,
    topics::{self, ADDED, DOOMED_KEY},
};
use crate::{
    Scenario, Violation,
    invariants::mirrors::{self, content, halts, share_groups},
    topics::{AGAIN, ORDERS, is_internal},
};

/// The most repetitions of a fault whose effect depends on the state that it meets.
const ATTEMPTS_MAX: usize = 4;

pub(super) async fn play(mut operator: Operator, migration: Migration) -> Result<(), Violation> {
    let operator = &mut operator;
    begin(operator, migration).await?;
    let side = match migration {
        Migration::Planned => plan(operator).await.map(|()| West),
        Migration::Failback => fail_over(operator).await.map(|()| East),
        Migration::Return => match go_back(operator).await? {
            true => Ok(West),
            false => return stay(operator, migration, West).await,
        },
        Migration::UncleanElection => diverge(operator).await.map(|()| West),
        Migration::RecreatedTopic => recreate(operator).await.map(|()| West),
        Migration::Outage => outlast_retention(operator).await.map(|()| West),
        Migration::EpochJump => raise_epochs(operator).await.map(|()| West),
        Migration::BadSource => misroute(operator).await.map(|()| West),
    }?;
    if let Some(scenario @ Scenario::TiredOperator(_)) = operator.sites.scenario {
        operator.sites.lock().observed.may_fork = true;
        // The run ends with the runbook of that cluster.
        operator
            .inject(if operator.rng.below(2) == 0 { East } else { West }, AimedFault::Play(scenario))
            .await;
    }
    promote(operator, side).await?;
    stay(operator, migration, side).await
}

/// Runs the application in `side` until the end.
async fn stay(operator: &mut Operator, migration: Migration, side: Side) -> Result<(), Violation> {
    run_application(operator, side).await?;
    if migration == Migration::Planned {
        // The next leader has the producer states that it has built as a follower.
        operator.inject(side, AimedFault::NewLeader(ORDERS)).await;
        operator.linger(1500, 2500).await;
    }
    if operator.sites.has_share_group {
        await_deliveries(operator, side).await?;
    }
    operator.clients.remove(&(side, User::Application));
    operator.until("all transactions have ended", &|state| Ok(is_stable(state, side))).await?;
    mirrors::scan(&mut operator.sites.observe())
}

async fn begin(operator: &mut Operator, migration: Migration) -> Result<(), Violation> {
    Side::BOTH.into_iter().for_each(|side| operator.clients(side, User::Administrator).administer());
    let clients = operator.clients(East, User::Application);
    clients.start_application();
    clients.start_local_groups();
    if migration == Migration::Outage {
        clients.write_doomed_key();
        operator.clients(West, User::Administrator).start_transaction_coordinator();
        operator.sites.lock().observed.caused_halts.insert(HaltReason::MissedTombstones);
    }
    let mut topics = topics::of_producers(migration);
    topics.extend(topics::of_writers(migration));
    let exist = |state: &mut State| {
        topics.iter().all(|topic| state.clusters.of(East).image.topic(topic.name).is_some())
    };
    operator.until("the east has its topics", &|state| Ok(exist(state))).await?;
    operator.linger(0, 4000).await;
    operator.perform(West, Procedure::Create).await?;
    let clients = operator.clients(East, User::Application);
    clients.add_topic();
    clients.add_partition();
    if !matches!(migration, Migration::Failback | Migration::Return) {
        operator.clients(West, User::Administrator).move_group_early();
    }
    operator.linger(2000, 6000).await;
    if operator.sites.is_held {
        // Such a mirror does not record the default access of its source, so it holds a later topic back.
        operator
            .until("the topic is added", &|state| {
                Ok(state.clusters.of(East).image.topic(ADDED.name).is_some())
            })
            .await?;
        let is_upgraded = || has_mirror_version(&operator.sites.observe().clusters.of(West).image);
        let was_upgraded = is_upgraded();
        operator.perform(West, Procedure::Create).await?;
        // After an upgrade in its course, the command warns and asks for a repetition.
        if is_upgraded() && !was_upgraded {
            operator.perform(West, Procedure::Create).await?;
        }
        // The command may have asked a broker of the source that is behind.
        while operator.sites.observe().clusters.of(West).image.topic(ADDED.name).is_none() {
            operator.repeat(West, Procedure::Create).await?;
        }
    }
    let copies_access = operator.sites.copies_access;
    let has_access =
        |state: &State| !copies_access || !state.clusters.of(West).image.security.acls.is_empty();
    operator
        .until("the west has all topics", &|state| Ok(has_all_topics(state, West) && has_access(state)))
        .await
}

async fn plan(operator: &mut Operator) -> Result<(), Violation> {
    let _ = operator.attempt(West, Procedure::OpenPath, &mut 0).await;
    match operator.rng.below(4) {
        0 => {}
        1 => operator.begin_fault(West, AimedFault::MissingReplica),
        _ => {
            operator.begin_fault(West, AimedFault::LaggingReplica);
            operator.linger(500, 1000).await;
        }
    }
    prepare_promotion(operator, West).await;
    let mut interruptions = operator.rng.below(4);
    if operator.attempt(West, Procedure::Promote, &mut interruptions).await.is_err() {
        let _ = operator.attempt(West, Procedure::Abort, &mut 1).await;
        operator.linger(0, 2000).await;
    }
    Ok(())
}

/// Fails over, and makes the east follow the west.
async fn fail_over(operator: &mut Operator) -> Result<(), Violation> {
    if operator.rng.below(3) > 0 {
        operator.sites.set_route(East, Route::Refused);
    }
    let has_state = share_groups::has_state(&operator.sites.observe(), West);
    operator.sites.lock().observed.misses_share_group = !has_state;
    operator.perform(West, Procedure::Failover).await?;
    operator.sites.set_route(East, Route::Intact);
    run_application(operator, West).await?;
    leave(operator, East)?;
    operator.perform(East, Procedure::Create).await?;
    resync(operator, East).await
}

/// Promotes and returns, and makes the west follow the east again. Returns false if an unclean election has ended the way back.
async fn go_back(operator: &mut Operator) -> Result<bool, Violation> {
    promote(operator, West).await?;
    run_application(operator, West).await?;
    operator.sites.lock().observed.planned = None;
    let has_diverged = |error: &str| {
        error.contains("cannot return at the same offsets")
            && !operator.sites.observe().clusters.of(West).lost.is_empty()
    };
    if !operator.perform_unless(West, Procedure::Return, &has_diverged).await? {
        let has_not_begun = |error: &str| error.contains("no selected topic is returning");
        return operator.perform_unless(West, Procedure::AbortReturn, &has_not_begun).await.map(|_| false);
    }
    check_move(operator, West, East).await?;
    run_application(operator, East).await?;
    resync(operator, West).await.map(|()| true)
}

async fn diverge(operator: &Operator) -> Result<(), Violation> {
    for _ in 0..ATTEMPTS_MAX {
        operator.inject(East, AimedFault::UncleanElection).await;
        operator.linger(1000, 3000).await;
        if is_halted(&operator.sites.observe(), HaltReason::Diverged) {
            return operator.perform(West, Procedure::ResyncHalted).await;
        }
    }
    Ok(())
}

async fn recreate(operator: &Operator) -> Result<(), Violation> {
    let (sites, causes) = (&operator.sites, [HaltReason::TopicRecreated, HaltReason::TopicDeleted]);
    sites.lock().observed.caused_halts.extend(causes);
    for reason in causes {
        // The mirror misses the time without the topic, and the new log grows beyond the copy.
        let is_hidden = reason == HaltReason::TopicRecreated;
        if is_hidden {
            sites.set_route(East, Route::Refused);
        }
        let end = end_of_again(&sites.observe(), West);
        let epoch = epoch_of_again(&sites.observe());
        sites.lock().deletes_topic = true;
        operator
            .until("the topic is deleted", &|state| {
                Ok(state.clusters.of(East).image.topic(AGAIN.name).is_none())
            })
            .await?;
        if !is_hidden {
            await_halt(operator, reason).await?;
        }
        sites.lock().deletes_topic = false;
        if is_hidden {
            reach_epoch(operator, epoch).await?;
        }
        let end = end.filter(|_| is_hidden).unwrap_or(0);
        operator
            .until("the new topic has records", &|state| Ok(end_of_again(state, East) > Some(end)))
            .await?;
        sites.set_route(East, Route::Intact);
        await_halt(operator, reason).await?;
        operator.perform(West, Procedure::ResyncHalted).await?;
    }
    Ok(())
}

/// Gives the new topic the leader epoch of the old one, so that a lower epoch does not reveal it.
async fn reach_epoch(operator: &Operator, epoch: Option<i32>) -> Result<(), Violation> {
    operator.until("the topic exists again", &|state| Ok(epoch_of_again(state).is_some())).await?;
    for _ in 0..ATTEMPTS_MAX {
        if epoch_of_again(&operator.sites.observe()) < epoch {
            operator.inject(East, AimedFault::NewLeader(AGAIN)).await;
        }
    }
    Ok(())
}

/// The outage begins within a transaction, and outlasts the tombstone of a copied key.
async fn outlast_retention(operator: &Operator) -> Result<(), Violation> {
    let has_open_transaction = |state: &mut State| Ok(!is_stable(state, West));
    for _ in 0..ATTEMPTS_MAX {
        operator.sites.set_route(East, Route::Intact);
        operator.until("the copy has an open transaction", &has_open_transaction).await?;
        operator.sites.set_route(East, Route::Refused);
        // The marker may be on its way.
        operator.sites.clock.sleep(Duration::from_millis(300)).await;
        let state = operator.sites.observe();
        if !is_stable(&state, West) && content::has_key(&state, West, DOOMED_KEY)? {
            break;
        }
    }
    operator.sites.lock().deletes_key = true;
    operator.linger(1000, 4000).await;
    operator.sites.clock.sleep(topics::OUTAGE).await;
    for _ in 0..ATTEMPTS_MAX {
        if content::has_key(&operator.sites.observe(), East, DOOMED_KEY)? {
            operator.sites.clock.sleep(Duration::from_secs(1)).await;
        }
    }
    operator.sites.set_route(East, Route::Intact);
    operator.linger(2000, 4000).await;
    Ok(())
}

async fn raise_epochs(operator: &Operator) -> Result<(), Violation> {
    let has_jumped = |state: &State, side: Side| {
        let partition = state.clusters.of(side).image.topic(ORDERS.name).and_then(|topic| topic.partition(0));
        partition.is_some_and(|partition| partition.leader_epoch.0 > 2 * EPOCH_DISTANCE)
    };
    for _ in 0..ATTEMPTS_MAX {
        operator.inject(East, AimedFault::Play(Scenario::Recovery)).await;
        if has_jumped(&operator.sites.observe(), East) {
            operator.linger(1000, 4000).await;
            operator.until("the west has raised its epoch", &|state| Ok(has_jumped(state, West))).await?;
            operator.sites.lock().observed.record_event("raised epoch");
            break;
        }
    }
    Ok(())
}

async fn misroute(operator: &Operator) -> Result<(), Violation> {
    for (route, reason) in [
        (Route::OtherCluster, HaltReason::OtherCluster),
        (Route::Damaging, HaltReason::Damaged),
        (Route::Downconverting, HaltReason::OldFormat),
    ] {
        operator.sites.lock().observed.caused_halts.insert(reason);
        operator.sites.set_route(East, route);
        operator.linger(0, 1500).await;
        await_halt(operator, reason).await?;
        operator.sites.set_route(East, Route::Intact);
        operator.perform(West, Procedure::ResyncHalted).await?;
    }
    Ok(())
}

async fn resync(operator: &Operator, side: Side) -> Result<(), Violation> {
    operator.sites.lock().observed.caused_halts.insert(HaltReason::Diverged);
    operator.perform(side, Procedure::Resync).await?;
    operator.linger(500, 3000).await;
    Ok(())
}

async fn promote(operator: &mut Operator, side: Side) -> Result<(), Violation> {
    prepare_promotion(operator, side).await;
    operator.perform(side, Procedure::Promote).await?;
    check_move(operator, side, side).await
}

/// Gives the source a partition with records that the periodic refresh may not find in time.
async fn prepare_promotion(operator: &mut Operator, side: Side) {
    operator.clients(side.other(), User::Application).add_partition();
    operator.linger(500, 1200).await;
    operator.sites.lock().observed.planned = Some(side);
}

/// Checks that `to` has all records and commits, and stops the application in the other cluster.
async fn check_move(operator: &mut Operator, mirror: Side, to: Side) -> Result<(), Violation> {
    operator.sites.lock().observed.offsets.require_moved(to);
    operator.until("the logs are compared", &|state| content::check_moved(state, mirror)).await?;
    operator
        .until("the commits are compared", &|state| Ok(state.observed.offsets.inspections.contains(&to)))
        .await?;
    leave(operator, to.other())
}

/// Stops the application in a cluster. A resync may then drop its records and commits.
fn leave(operator: &mut Operator, side: Side) -> Result<(), Violation> {
    operator.clients.remove(&(side, User::Application));
    let mut state = operator.sites.observe();
    mirrors::scan(&mut state)?;
    state.observed.offsets.forget(side);
    state.clusters.of(side).history.lock().outcomes.clear();
    Ok(())
}

/// Starts the application, and waits until each kind of its clients has succeeded.
async fn run_application(operator: &mut Operator, side: Side) -> Result<(), Violation> {
    let successes = |state: &State| {
        let history = state.clusters.of(side).history.lock();
        [history.acked() as u64, history.transactions.committed() as u64, history.commits]
    };
    let before = successes(&operator.sites.lock());
    operator.clients(side, User::Application).start_application();
    operator.linger(3000, 7000).await;
    let has_succeeded =
        |state: &mut State| Ok(successes(state).iter().zip(before).all(|(now, before)| *now > before));
    operator.until(&format!("the application runs in the {side}"), &has_succeeded).await
}

async fn await_deliveries(operator: &Operator, side: Side) -> Result<(), Violation> {
    let ends = share_groups::ends(&operator.sites.observe(), side);
    let is_complete = |state: &mut State| Ok(share_groups::undelivered(state, side, &ends)?.is_none());
    let result = operator.until("the share group has got all records", &is_complete).await;
    match share_groups::undelivered(&operator.sites.observe(), side, &ends)? {
        Some(what) if result.is_err() => Err(Violation::new(58, what)),
        _ => result,
    }
}

async fn await_halt(operator: &Operator, reason: HaltReason) -> Result<(), Violation> {
    operator
        .until(&format!("a partition is halted: {reason:?}"), &|state| Ok(is_halted(state, reason)))
        .await?;
    operator.sites.lock().observed.record_event(&format!("{reason:?}"));
    Ok(())
}

fn is_halted(state: &State, reason: HaltReason) -> bool {
    halts(&state.clusters.of(West).image).any(|(.., halt)| halt.reason() == reason)
}

fn has_all_topics(state: &State, side: Side) -> bool {
    let (own, other): (&Image, &Image) =
        (&state.clusters.of(side).image, &state.clusters.of(side.other()).image);
    own.topic(ADDED.name).is_some()
        && other.names.keys().all(|name| is_internal(name) || own.topic(name).is_some())
}

fn epoch_of_again(state: &State) -> Option<i32> {
    Some(state.clusters.of(East).image.topic(AGAIN.name)?.partition(0)?.leader_epoch.0)
}

fn end_of_again(state: &State, side: Side) -> Option<i64> {
    let cluster = state.clusters.of(side);
    Some(cluster.leader(cluster.partition_id(AGAIN.name, 0)?)?.progress().log_end.0)
}

/// Returns whether no replica of a cluster has an open transaction.
fn is_stable(state: &State, side: Side) -> bool {
    let mut replicas = state.clusters.of(side).brokers.values().flat_map(|broker| broker.partitions.all());
    replicas.all(|replica| is_internal(&replica.topic) || replica.progress().open_transactions == 0)
}
