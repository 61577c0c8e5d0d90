//! The released functions whose error is only a message. Each calls the one that returns an [`crate::Error`].

use std::{collections::BTreeMap, time::Duration};

use quorate_metadata::{
    mirror::{MirrorState, action::MirrorAction},
    security::{Acl, QuotaEntity, QuotaKey, ScramMechanism},
};
use quorate_protocol::{bodies::create_topics_request::CreatableTopic, builder::NewRecord};
use quorate_security::Secret;

use crate::{
    AttemptError, ClusterClient,
    mirror::{
        Session, Wait,
        create::Changes,
        reader::Bound,
        source::SourceAccess,
        status::{MirrorStatus, TopicStatus},
    },
    offsets::TopicPartition,
    records::{Chunk, FetchedBatches},
};

macro_rules! wrapper {
    ($name:ident = $function:path, ($($argument:ident: $kind:ty),*) -> $value:ty) => {
        #[doc = concat!("As `", stringify!($function), "`, with only the message of the error.")]
        pub async fn $name($($argument: $kind),*) -> Result<$value, String> {
            Ok(Box::pin($function($($argument),*)).await?)
        }
    };
}

/// Defines a module whose items the module `path` exports.
macro_rules! functions {
    ($module:ident in $($path:ident)::+ { $($name:ident = $function:ident $arguments:tt -> $value:ty;)+ }) => {
        pub(crate) mod $module {
            use super::*;
            use crate::$($path)::+::*;
            $(wrapper!($name = $function, $arguments -> $value);)+
        }
    };
}

functions!(acls in acls {
    add = try_add(cluster: &mut ClusterClient, acls: &[Acl]) -> ();
    remove = try_remove(cluster: &mut ClusterClient, acls: &[Acl]) -> ();
});
functions!(brokers in brokers { unregister = try_unregister(cluster: &mut ClusterClient, node: i32) -> (); });
functions!(groups in groups { delete = try_delete(cluster: &mut ClusterClient, name: &str) -> (); });
functions!(mirror in mirror { alter = try_alter(cluster: &mut ClusterClient, name: &str, action: MirrorAction) -> u64; });
functions!(catch_up in mirror::catch_up {
    offsets = try_offsets(session: &mut Session<'_>) -> MirrorStatus;
    wait = try_wait(session: &mut Session<'_>, patterns: &[String], limit: Option<Duration>) -> MirrorStatus;
});
functions!(check in mirror::check { run = try_run(session: &mut Session<'_>, changes: &Changes) -> (); });
functions!(create in mirror::create { run = try_run(session: &mut Session<'_>, changes: &Changes) -> (); });
functions!(delete in mirror::delete { run = try_run(session: &mut Session<'_>, patterns: &[String], deletes_topics: bool) -> (); });
functions!(failover in mirror::failover { run = try_run(session: &mut Session<'_>, patterns: &[String], limit: Duration) -> (); });
functions!(fence in mirror::fence {
    create = try_create(session: &mut Session<'_>, source: &mut ClusterClient, plan: &Plan) -> ();
    plan = try_plan(source: &mut ClusterClient, topics: &[TopicStatus], allows_everyone: Option<bool>) -> Plan;
    remove = try_remove(session: &mut Session<'_>, source: &mut ClusterClient, topics: &[TopicStatus]) -> ();
    unfenced_brokers = try_unfenced_brokers(source: &mut ClusterClient, topics: &[TopicStatus]) -> Vec<i32>;
});
functions!(migrate in mirror::migrate { run = try_run(session: &mut Session<'_>, changes: &Changes, options: &crate::mirror::promote::Options) -> (); });
functions!(promote in mirror::promote {
    abort = try_abort(session: &mut Session<'_>, patterns: &[String]) -> ();
    run = try_run(session: &mut Session<'_>, options: &Options) -> ();
});
functions!(resync in mirror::resync { run = try_run(session: &mut Session<'_>, patterns: &[String], limit: Duration) -> (); });
functions!(source in mirror::source { open = try_open(cluster: &ClusterClient, access: &SourceAccess, bootstrap_servers: &[String], cluster_id: &str) -> ClusterClient; });
functions!(verify in mirror::verify { run = try_run(session: &mut Session<'_>, patterns: &[String]) -> (); });
functions!(way_back in mirror::way_back {
    abort = try_abort(session: &mut Session<'_>, patterns: &[String]) -> ();
    run = try_run(session: &mut Session<'_>, options: &Options) -> ();
});
functions!(quorum in quorum {
    add_voter = try_add_voter(cluster: &mut ClusterClient, node: i32, host: &str, port: u16) -> ();
    remove_voter = try_remove_voter(cluster: &mut ClusterClient, node: i32) -> ();
});
functions!(quotas in quotas {
    alter = try_alter(cluster: &mut ClusterClient, entity: &QuotaEntity, changes: impl IntoIterator<Item = (QuotaKey, Option<f64>)>) -> ();
    delete = try_delete(cluster: &mut ClusterClient, entity: &QuotaEntity, keys: &[QuotaKey]) -> Vec<(QuotaKey, f64)>;
});
functions!(reassign in reassign {
    cancel = try_cancel(cluster: &mut ClusterClient, moves: &[Move]) -> ();
    remove_throttle = try_remove_throttle(cluster: &mut ClusterClient) -> bool;
});
functions!(resource_configs in resource_configs { alter = try_alter(cluster: &mut ClusterClient, resource: &Resource, changes: &[(&str, Option<&str>)]) -> (); });
functions!(topics in topics {
    add_partitions = try_add_partitions(cluster: &mut ClusterClient, name: &str, total: i32) -> ();
    alter_configs = try_alter_configs(cluster: &mut ClusterClient, name: &str, changes: &[(&str, Option<&str>)]) -> ();
    create = try_create(cluster: &mut ClusterClient, topic: CreatableTopic) -> Option<(i32, i16)>;
    delete = try_delete(cluster: &mut ClusterClient, name: &str) -> ();
});
functions!(transactions in transactions {
    abort = try_abort(cluster: &mut ClusterClient, id: &str) -> ();
    abort_all_hanging = abort_each_hanging(cluster: &mut ClusterClient, topic: &str, partition: Option<i32>, on_abort: fn(&OpenTransaction)) -> usize;
});
functions!(users in users {
    delete = try_delete(cluster: &mut ClusterClient, user: &str, mechanisms: &[ScramMechanism]) -> ();
    set_password = try_set_password(cluster: &mut ClusterClient, user: &str, mechanisms: &[ScramMechanism], password: &Secret) -> ();
});

/// Attributes the message of a failed request to the source.
pub fn failed(problem: String) -> String {
    crate::mirror::source::attributed(problem.into()).message
}

impl crate::groups::OffsetDeletion {
    wrapper!(execute = Self::try_execute, (self: &Self, cluster: &mut ClusterClient) -> BTreeMap<TopicPartition, Result<(), String>>);
}

impl crate::groups::reset::Plan {
    wrapper!(commit = Self::try_commit, (self: &Self, cluster: &mut ClusterClient) -> ());
}

impl<'a> Session<'a> {
    wrapper!(alter = Self::try_alter, (self: &mut Self, action: MirrorAction) -> ());
    wrapper!(find = Self::try_find, (self: &mut Self) -> Option<MirrorStatus>);
    wrapper!(import_offsets = Self::try_import_offsets, (self: &mut Self) -> MirrorStatus);
    wrapper!(open_source = Self::try_open_source, (self: &Self, status: &MirrorStatus) -> ClusterClient);
    wrapper!(pause = Self::try_pause, (self: &mut Self, wait: Wait, awaited: &str) -> ());
    wrapper!(set_state = Self::try_set_state, (self: &mut Self, state: MirrorState, topics: &[TopicStatus]) -> ());
    wrapper!(sleep = Self::try_sleep, (self: &mut Self, wait: Wait, awaited: &str) -> ());
    wrapper!(status = Self::try_status, (self: &mut Self) -> MirrorStatus);
}

impl crate::mirror::reader::Reader {
    wrapper!(offsets = Self::try_offsets, (self: &mut Self, cluster: &mut ClusterClient, bound: Bound) -> BTreeMap<TopicPartition, i64>);
    wrapper!(open = Self::try_open, (cluster: &mut ClusterClient, names: &[String]) -> Self);
    wrapper!(read = Self::try_read, (self: &mut Self, cluster: &mut ClusterClient, wanted: &[(TopicPartition, i64)], is_read_committed: bool) -> Vec<Option<Chunk>>);
}

impl crate::reassign::Reassignment {
    wrapper!(start = Self::try_start, (self: &Self, cluster: &mut ClusterClient, throttle: Option<i64>) -> ());
}

impl<'a> crate::records::Producer<'a> {
    wrapper!(write = Self::try_write, (self: &mut Self, records: Vec<NewRecord>) -> ());
}

impl crate::records::TopicReader {
    wrapper!(offsets = Self::try_offsets, (self: &mut Self, cluster: &mut ClusterClient, partitions: &[i32], timestamp: i64) -> BTreeMap<i32, i64>);
    wrapper!(open = Self::try_open, (cluster: &mut ClusterClient, name: &str) -> Self);
    wrapper!(read = Self::try_read, (self: &mut Self, cluster: &mut ClusterClient, partition: i32, offset: i64, max_bytes: i32) -> Option<FetchedBatches>);
}

impl crate::topics::RecordDeletion {
    wrapper!(execute = Self::try_execute, (self: &Self, cluster: &mut ClusterClient) -> BTreeMap<i32, Result<i64, String>>);
}

impl ClusterClient {
    /// As [`ClusterClient::with_retries`], with only the message of the error. [`ClusterClient::failure_cause`] has its kind.
    pub async fn retry<T>(
        &mut self,
        attempt: impl AsyncFnMut(&mut Self) -> Result<T, AttemptError>,
    ) -> Result<T, String> {
        Ok(self.with_retries(attempt).await?)
    }
}
