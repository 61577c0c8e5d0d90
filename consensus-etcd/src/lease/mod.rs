//! The leader's lease as its heartbeat: the leader renews it ten times a second, and the other candidates read its age.
//!
//! Neither request is a write, so an idle cluster adds no revision to etcd. The signal takes the path that a leader needs
//! for its work, and none between the nodes. etcd resets the age of all leases when it elects or restarts.
//!
//! | time since the last renewal, with the default TTL | effect |
//! |---|---|
//! | 1 s | the lease is overdue; the leader's keep-alive times out, and goes to the next member of etcd |
//! | 1.25 s | a leader without any response announces no leader, and keeps its epoch |
//! | 1.5 s | a candidate that etcd has served promptly all that time replaces the leader |
//! | 4 s | the leader ends its session |
//! | 6 s | the lease expires |
//!
//! Safety depends on none of these times: every write compares the leader key.

pub(crate) mod holder;
pub(crate) mod monitor;
mod timings;
