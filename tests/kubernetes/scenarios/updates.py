"""Updates of the configuration, of the release and of the backend."""

import re
from concurrent.futures import ThreadPoolExecutor

from cluster import OLDER_RELEASE, TOPIC, Cluster
from system import Json, wait_until

from scenarios.size import POOL


def new_config(cluster: Cluster) -> Json:
    """Returns values that restart all pods."""
    return {"config": {"log.retention.hours": cluster.values.get("config", {}).get("log.retention.hours", 168) + 1}}


def rolling_update(cluster: Cluster) -> None:
    before = cluster.uids()
    with cluster.undisturbed():
        cluster.upgrade(new_config(cluster))
    assert not before.items() & cluster.uids().items(), "a pod has not restarted"


def rolling_update_with_pool(cluster: Cluster) -> None:
    """Both StatefulSets stop a pod at once. Each such pair has partitions in common."""
    cluster.upgrade({"pools": POOL})
    replicas = [[node, other, node % 3 + 1] for node in (1, 2, 3) for other in (100, 101, 102)]
    with cluster.further_load("shared", replicas) as load, cluster.undisturbed(load):
        rolling_update(cluster)
    cluster.upgrade({"pools": None})


def lagging_follower(cluster: Cluster) -> None:
    """Node 3 is updated first, and misses records that it may copy only slowly."""
    throttle = "leader.replication.throttled.replicas"
    cluster.set_config("broker", "1", "leader.replication.throttled.rate", "1000")
    with cluster.undisturbed(), ThreadPoolExecutor() as executor:
        with cluster.no_pod_stops(1, 2):
            with cluster.cordoned(3):
                old, upgrade = cluster.pod(3), executor.submit(cluster.upgrade, new_config(cluster))
                wait_until("node 3 has stopped", lambda: old.exit_code is not None or upgrade.done() and upgrade.result())
                cluster.create_topic("backlog", [[1, 2, 3]], {throttle: "*"})
                cluster.write("backlog", [bytes(100_000)] * 50)
            wait_until("node 3 serves again", lambda: {3 in each.isrs for each in cluster.partitions(TOPIC)} == {True})
            assert cluster.quorate("health", node=3) == "ready\n"
            assert not any(cluster.pod(3).next_probes("readiness", 3)), "node 3 is ready"
            assert 3 not in cluster.partitions("backlog")[0].isrs
        cluster.set_config("topic", "backlog", throttle, None)
        upgrade.result()
    cluster.set_config("broker", "1", "leader.replication.throttled.rate", None)
    cluster.delete_topic("backlog")


def refused_while_pod_is_down(cluster: Cluster) -> None:
    with cluster.down(2):
        output = cluster.refused_upgrade(new_config(cluster))
        assert "quorate-can-stop" in output and "would be below min.insync.replicas" in output, output


def switch_of_backend(cluster: Cluster) -> None:
    """It ends on the other backend."""
    target = "raftrs" if cluster.setup.consensus == "etcd" else "etcd"
    etcd = cluster.start_etcd() if target == "etcd" else {}
    output = cluster.refused_upgrade(etcd | {"consensus": target})
    assert f"quorate consensus switch --to {target}" in output, output
    with cluster.undisturbed():
        if etcd:
            cluster.upgrade(etcd)
        cluster.quorate("consensus", "switch", "--to", target)
        cluster.upgrade({"consensus": target})
        cluster.quorate("consensus", "finalize")
    assert f"backend: {target}" in cluster.quorate("consensus", "status")
    cluster.check_doctor()


def new_release_and_rollback(cluster: Cluster) -> None:
    def versions() -> list[int]:
        """Returns the finalized and the supported metadata version."""
        row = re.search(r"^quorate.metadata.version +(\d+) +(\d+)$", cluster.quorate("feature", "describe"), re.MULTILINE)
        return [int(level) for level in row.groups()]

    def images() -> set[str]:
        return {pod["spec"]["containers"][0]["image"] for pod in cluster.nodes().values()}

    new_release, old_images = dict.fromkeys(cluster.setup.values), images()
    with cluster.undisturbed():
        cluster.upgrade(new_release)
        held, supported = versions()
        assert not images() & old_images
        if cluster.setup.values == OLDER_RELEASE:
            assert held < supported, "the metadata version is not held"
        cluster.helm("rollback", "quorate", "--wait", *cluster.setup.hook_options)
        cluster.settle()
        assert images() == old_images
        cluster.upgrade(new_release)
        assert versions() == [held, supported]
        cluster.documented("feature upgrade")
        wait_until("the new version is finalized", lambda: versions() == [supported, supported])
