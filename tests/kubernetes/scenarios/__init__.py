"""The clusters, and the scenarios that run on each in turn. A scenario leaves the cluster as it has found it."""

from cluster import LAST_RELEASE, OLDER_RELEASE, Setup

from scenarios import faults, gitops, installation, size, updates

# Each of these two lists runs once on each backend: open on one, and secured on the other.
UPDATES = [
    installation.install_and_test,
    installation.outside_client,
    updates.rolling_update,
    updates.lagging_follower,
    updates.rolling_update_with_pool,
    size.brokers_3_6_3,
    faults.lost_last_replica,
]
FAULTS = [
    faults.two_evictions,
    updates.refused_while_pod_is_down,
    faults.lost_volume_and_its_return,
    size.voters_3_5_3_5,
    installation.reinstall_on_same_claims,
    updates.switch_of_backend,
]
DEDICATED = {"controllers.broker": False, "pools": {"brokers": {"replicas": 3, "firstNodeId": 100}}}

PLAN = [
    (Setup("raftrs", is_secured=True), [*UPDATES, installation.renewed_certificate, installation.equal_renderings]),
    (Setup("etcd", is_secured=False), [*UPDATES, faults.no_controller, installation.misspelled_key, installation.old_prefix]),
    (Setup("raftrs", is_secured=False), FAULTS),
    (Setup("etcd", is_secured=True), [installation.renewed_certificate, *FAULTS]),
    (Setup("raftrs", False, "dedicated", DEDICATED), [updates.rolling_update, faults.no_controller, size.voters_3_1_3]),
    (Setup("etcd", True, "dedicated", DEDICATED), [installation.first_users_and_outside_certificate, faults.lost_etcd]),
    (Setup("raftrs", True, "recovery"), [faults.lost_majority, faults.one_stopped_node, gitops.syncs_of_a_parent_chart]),
    (Setup("raftrs", True, "dedicated", DEDICATED), [faults.lost_controllers]),
    (Setup("etcd", True, "restore", DEDICATED), [faults.restored_etcd]),
    (Setup("etcd", False, "console", DEDICATED), [installation.console_and_labels, size.voters_3_1_3]),
    (Setup("raftrs", True, "last-release", LAST_RELEASE), [updates.new_release_and_rollback]),
    (Setup("etcd", False, "last-release", LAST_RELEASE), [updates.new_release_and_rollback]),
    (Setup("raftrs", True, "older-release", OLDER_RELEASE), [updates.new_release_and_rollback]),
    (Setup("etcd", False, "older-release", OLDER_RELEASE), [updates.new_release_and_rollback]),
]
