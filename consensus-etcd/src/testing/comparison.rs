//! Compares the model with a real etcd: both must respond alike to the same random requests, or the simulation has no
//! meaning.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_consensus::runtime::{Clock, Rng};

use super::{
    link::ModelStore,
    model::{Model, PlantedBug},
};
use crate::{
    config::EtcdConfig,
    storage::{
        Compare, Lease, Op, Range, RangeResponse, Rejection, Revision, Store, StoreError, Txn, TxnResponse,
    },
    transport::Connection,
};

/// An administrative request, outside of the backend's operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperatorAction {
    /// Compacts the revisions before this one.
    Compact(i64),
    /// Raises or clears the NOSPACE alarm.
    Full(bool),
}

/// Limits the wait for an event that a real etcd must send.
const EVENT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time without an event after which a watch counts as silent.
const SILENCE: Duration = Duration::from_millis(30);
/// The TTL of the leases. None expires during a comparison.
const LEASE_TTL_S: i64 = 600;
const KEYS: u64 = 6;
const VALUES: u64 = 3;

/// Sends the same `steps` random requests to the model and to an etcd that has no other client. `operate` carries out
/// an [`OperatorAction`] on the real one. Releases with etcd#18089 do not send the deletions of a revision to watches
/// that are opened after its compaction (`forgets_deletions`).
///
/// # Errors
/// The first request whose responses differ, with both responses.
pub async fn compare(
    seed: u64,
    steps: usize,
    config: &EtcdConfig,
    forgets_deletions: bool,
    operate: impl AsyncFn(OperatorAction),
) -> Result<(), String> {
    let (clock, rng) = (config.runtime.clock.clone(), Rng::seeded(seed));
    let tasks = config.runtime.tasks.clone();
    let model = Model::new(clock.clone(), Rng::seeded(seed), tasks, PlantedBug::Nothing);
    let link = Arc::default();
    let real = Connection::new(config)?;
    let modelled = ModelStore { model: model.clone(), link };
    let begun = real.range(&Range { from: key(config, 0), ..Range::default() }).await;
    let offset = begun.map_err(|error| error.to_string())?.revision;
    let (root, leases) = (config.prefix.clone(), Vec::new());
    let mut comparison = Comparison {
        root,
        rng,
        clock,
        real,
        modelled,
        model,
        offset,
        leases,
        compacted: 0,
        forgets_deletions,
    };
    for step in 0..steps {
        comparison.step(&operate).await.map_err(|difference| format!("step {step}: {difference}"))?;
    }
    comparison.check_lease_expiry().await
}

fn key(config: &EtcdConfig, number: u64) -> String {
    format!("{}/{number}", config.prefix)
}

struct Comparison {
    root: String,
    rng: Rng,
    clock: Clock,
    real: Connection,
    modelled: ModelStore,
    model: Arc<Model>,
    /// The real etcd's revision minus the model's.
    offset: Revision,
    /// The id of each lease in the real etcd and in the model.
    leases: Vec<(Lease, Lease)>,
    /// The model's revision.
    compacted: Revision,
    forgets_deletions: bool,
}

/// The two stores that are compared.
#[derive(Clone, Copy, PartialEq)]
enum Side {
    Real,
    Model,
}

impl Comparison {
    async fn step(&mut self, operate: &impl AsyncFn(OperatorAction)) -> Result<(), String> {
        match self.rng.below(20) {
            0..=8 => self.transact().await,
            9..=11 => self.read().await,
            12 | 13 => self.grant().await,
            14 => self.revoke().await,
            15 => self.keep_alive().await,
            16 => {
                self.compact(operate).await;
                Ok(())
            }
            17 => self.overfill(operate).await,
            _ => self.watch().await,
        }
    }

    fn key(&self) -> String {
        format!("{}/{}", self.root, self.rng.below(KEYS))
    }

    fn value(&self) -> Bytes {
        Bytes::from(format!("v{}", self.rng.below(VALUES)))
    }

    fn revision(&self) -> Revision {
        self.model.revision()
    }

    /// A random range of keys.
    fn range(&self) -> Range {
        let (one, other) = (self.key(), self.key());
        let (from, to) = if one < other { (one, Some(other)) } else { (one, None) };
        let limit = i64::try_from(self.rng.below(3)).unwrap_or_default();
        Range { from, to, limit, keys_only: self.rng.below(4) == 0, revision: 0 }
    }

    async fn transact(&self) -> Result<(), String> {
        let mut compare = Vec::new();
        for _ in 0..self.rng.below(3) {
            let key = self.key();
            compare.push(match self.rng.below(4) {
                0 => Compare::Value(key, self.value()),
                1 => Compare::ModRevision(key, 0),
                _ => {
                    let mod_revision = self.model.mod_revision(&key);
                    Compare::ModRevision(key, mod_revision)
                }
            });
        }
        let (success, failure) = (self.ops(), self.ops());
        let send = async |side| {
            let txn = Txn {
                compare: compare.iter().map(|compare| self.compare(compare, side)).collect(),
                success: self.with_leases_of(&success, side),
                failure: self.with_leases_of(&failure, side),
            };
            self.store(side).txn(&txn).await.map(|response| self.in_model_revisions(response, side))
        };
        let (real, modelled) = (send(Side::Real).await, send(Side::Model).await);
        self.same(&format!("if {compare:?} then {success:?} else {failure:?}"), real, modelled)
    }

    /// Random operations: puts of different keys, reads, and a deletion of keys that are not put. Leases are numbers in
    /// `leases`.
    fn ops(&self) -> Vec<Op> {
        let mut ops: Vec<Op> = Vec::new();
        let put =
            |ops: &[Op], new: &str| ops.iter().any(|op| matches!(op, Op::Put { key, .. } if key == new));
        for _ in 0..1 + self.rng.below(3) {
            let key = self.key();
            match self.rng.below(6) {
                0..=2 if !put(&ops, &key) => {
                    let lease = self.rng.below(2 + self.leases.len() as u64);
                    let lease = i64::try_from(lease).ok().filter(|lease| *lease > 0);
                    ops.push(Op::Put { key, value: self.value(), lease });
                }
                3 if ops.is_empty() => {
                    let to = format!("{key}~");
                    return vec![Op::Delete { from: key, to }, Op::Get(self.range())];
                }
                _ => ops.push(Op::Get(self.range())),
            }
        }
        ops
    }

    fn store(&self, side: Side) -> &dyn Store {
        match side {
            Side::Real => &self.real,
            Side::Model => &self.modelled,
        }
    }

    fn compare(&self, compare: &Compare, side: Side) -> Compare {
        match (compare, side) {
            (Compare::ModRevision(key, mod_revision), Side::Real) if *mod_revision > 0 => {
                Compare::ModRevision(key.clone(), mod_revision + self.offset)
            }
            _ => compare.clone(),
        }
    }

    /// The operations with the lease ids of one side. A number beyond `leases` becomes an unknown lease.
    fn with_leases_of(&self, ops: &[Op], side: Side) -> Vec<Op> {
        let known = |number: i64| {
            let lease = usize::try_from(number - 1).ok().and_then(|at| self.leases.get(at));
            lease.map_or(987_654, |(real, modelled)| if side == Side::Real { *real } else { *modelled })
        };
        let mut ops = ops.to_vec();
        for op in &mut ops {
            if let Op::Put { lease, .. } = op {
                *lease = lease.map(known);
            }
        }
        ops
    }

    /// The response with the model's revisions.
    fn in_model_revisions(&self, mut response: TxnResponse, side: Side) -> TxnResponse {
        let offset = if side == Side::Real { self.offset } else { 0 };
        response.revision -= offset;
        response.gets.iter_mut().flatten().for_each(|kv| kv.mod_revision -= offset);
        response
    }

    async fn read(&self) -> Result<(), String> {
        let mut range = self.range();
        if self.rng.below(2) == 0 {
            let back = i64::try_from(self.rng.below(8)).unwrap_or_default();
            range.revision = (self.revision() - back).max(1);
        }
        let send = async |side| {
            let offset = if side == Side::Real { self.offset } else { 0 };
            let revision = if range.revision > 0 { range.revision + offset } else { 0 };
            let range = Range { revision, ..range.clone() };
            let mut response: RangeResponse = self.store(side).range(&range).await?;
            response.revision -= offset;
            response.kvs.iter_mut().for_each(|kv| kv.mod_revision -= offset);
            Ok(response)
        };
        if self.revision() == 0 {
            return Ok(());
        }
        let (real, modelled) = (send(Side::Real).await, send(Side::Model).await);
        self.same(&format!("{range:?}"), real, modelled)
    }

    async fn grant(&mut self) -> Result<(), String> {
        let (real, modelled) = (self.real.grant(LEASE_TTL_S).await, self.modelled.grant(LEASE_TTL_S).await);
        if let (Ok((real, _)), Ok((modelled, _))) = (&real, &modelled) {
            self.leases.push((*real, *modelled));
        }
        self.same("grant", real.map(drop), modelled.map(drop))
    }

    fn lease(&self) -> (Lease, Lease) {
        let at = self.rng.below(self.leases.len() as u64 + 1);
        let lease = usize::try_from(at).ok().and_then(|at| self.leases.get(at));
        lease.copied().unwrap_or((987_654, 987_654))
    }

    async fn revoke(&self) -> Result<(), String> {
        let (real, modelled) = self.lease();
        self.same("revoke", self.real.revoke(real).await, self.modelled.revoke(modelled).await)
    }

    async fn keep_alive(&self) -> Result<(), String> {
        let (real, modelled) = self.lease();
        let ages = (self.real.lease_age(real).await, self.modelled.lease_age(modelled).await);
        self.same("age", ages.0.map(drop), ages.1.map(drop))?;
        self.same("keep-alive", self.real.keep_alive(real).await, self.modelled.keep_alive(modelled).await)
    }

    async fn compact(&mut self, operate: &impl AsyncFn(OperatorAction)) {
        let behind = i64::try_from(self.rng.below(5)).unwrap_or_default();
        let revision = self.revision() - behind;
        if revision > self.compacted {
            self.compacted = revision;
            operate(OperatorAction::Compact(revision + self.offset)).await;
            self.model.compact(revision, self.forgets_deletions);
        }
    }

    /// Random requests while the store is full.
    async fn overfill(&mut self, operate: &impl AsyncFn(OperatorAction)) -> Result<(), String> {
        operate(OperatorAction::Full(true)).await;
        self.model.set_full(true);
        let mut found = self.transact().await;
        for _ in 0..2 {
            found = found.and(self.read().await).and(self.grant().await).and(self.transact().await);
            found = found.and(self.keep_alive().await).and(self.revoke().await);
        }
        operate(OperatorAction::Full(false)).await;
        self.model.set_full(false);
        found
    }

    /// Opens a watch at a past or the current revision. It must return an event, end or stay silent as in the model.
    async fn watch(&self) -> Result<(), String> {
        let back = i64::try_from(self.rng.below(6)).unwrap_or_default();
        let after = (self.revision() - back).max(0);
        let range = self.range();
        let range = Range { limit: 0, ..range };
        let concerns = |key: &str| match &range.to {
            Some(to) => *range.from <= *key && *key < **to,
            None => range.from == key,
        };
        let (seen, compacted) = self.model.changes(after, concerns);
        let opened = self.real.watch(std::slice::from_ref(&range), after + self.offset).await;
        let mut watch = opened.map_err(|error| format!("watch: {error}"))?;
        let what = format!("watch of {range:?} after {after} (changed {seen}, compacted {compacted})");
        let limit = if seen || compacted { EVENT_TIMEOUT } else { SILENCE };
        let event = self.clock.timeout(limit, watch.changed()).await;
        let as_modelled = match &event {
            Ok(Ok(())) => seen && !compacted,
            Ok(Err(StoreError::Rejected(Rejection::Compacted, _))) => compacted,
            Ok(Err(_)) => false,
            Err(_) => !seen && !compacted,
        };
        if as_modelled { Ok(()) } else { Err(format!("{what}: {event:?}")) }
    }

    /// A key exists while its lease is kept alive, and is deleted soon after its expiry. The lease ages meanwhile.
    async fn check_lease_expiry(&mut self) -> Result<(), String> {
        let failed = |error: StoreError| error.to_string();
        let (real, ttl_s) = self.real.grant(2).await.map_err(failed)?;
        let (modelled, _) = self.modelled.grant(ttl_s).await.map_err(failed)?;
        let key = format!("{}/leased", self.root);
        let put = |lease| Txn {
            success: vec![Op::Put { key: key.clone(), value: Bytes::from_static(b"x"), lease: Some(lease) }],
            ..Txn::default()
        };
        self.real.txn(&put(real)).await.map_err(failed)?;
        self.modelled.txn(&put(modelled)).await.map_err(failed)?;
        let ttl = Duration::from_secs(ttl_s.unsigned_abs());
        let sent = self.clock.now();
        for (side, lease) in [(Side::Real, real), (Side::Model, modelled)] {
            self.store(side).keep_alive(lease).await.map_err(failed)?;
        }
        let kept = self.clock.now();
        let range = Range { from: key.clone(), ..Range::default() };
        for (side, lease) in [(Side::Real, real), (Side::Model, modelled)] {
            loop {
                let elapsed = self.clock.now().since(kept);
                let gone = self.store(side).range(&range).await.map_err(failed)?.kvs.is_empty();
                let name = if side == Side::Real { "etcd" } else { "the model" };
                if let Ok(age) = self.store(side).lease_age(lease).await
                    && elapsed < ttl
                    && (age.as_secs() < elapsed.as_secs() || age > self.clock.now().since(sent))
                {
                    return Err(format!("{name} reports an age of {age:?} after {elapsed:?}"));
                }
                match gone {
                    // etcd counts the TTL from a moment before its response.
                    true if self.clock.now().since(kept) + Duration::from_millis(500) < ttl => {
                        return Err(format!("{name} expired a lease of {ttl:?} after {elapsed:?}"));
                    }
                    true => break,
                    false if elapsed > ttl + EVENT_TIMEOUT => {
                        return Err(format!("{name} did not expire a lease"));
                    }
                    false => self.clock.sleep(Duration::from_millis(50)).await,
                }
            }
        }
        Ok(())
    }

    fn same<T: PartialEq + std::fmt::Debug>(
        &self,
        what: &str,
        real: Result<T, StoreError>,
        modelled: Result<T, StoreError>,
    ) -> Result<(), String> {
        let kind = |error: StoreError| match error {
            StoreError::Rejected(rejection, _) => format!("rejected: {rejection:?}"),
            StoreError::Unknown(why) => format!("unknown: {why}"),
        };
        let (real, modelled) = (real.map_err(kind), modelled.map_err(kind));
        if real == modelled {
            return Ok(());
        }
        Err(format!("{what}: etcd responds {real:?}, the model {modelled:?}"))
    }
}
