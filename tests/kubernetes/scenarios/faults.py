"""Evictions, lost volumes and the loss of the controller."""

import contextlib
import signal
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from cluster import Cluster
from load import read_all
from system import SCRATCH, run, wait_until

from scenarios.size import check_members


def wait_for_budget(cluster: Cluster, allowed: int) -> None:
    status = ["get", "poddisruptionbudget/quorate", "--output=jsonpath={.status.disruptionsAllowed}"]
    wait_until(f"the budget allows {allowed} disruptions", lambda: cluster.kubectl(*status) == str(allowed))


def two_evictions(cluster: Cluster) -> None:
    wait_for_budget(cluster, 1)
    before = cluster.uids()
    with cluster.undisturbed(), ThreadPoolExecutor() as executor:
        evicted = dict(zip((2, 3), executor.map(cluster.evict, (2, 3)), strict=True))
        assert sorted(evicted.values()) == [False, True], evicted
        first, second = (2, 3) if evicted[2] else (3, 2)
        # `kubectl drain` repeats a refused eviction.
        wait_until("the second eviction is accepted", lambda: cluster.evict(second))
        assert cluster.uids()[first] != before[first] and cluster.pod(first).is_ready
        wait_until("the second pod is replaced", lambda: cluster.uids().get(second) != before[second])
        cluster.settle()


@contextlib.contextmanager
def without_controller(cluster: Cluster) -> Iterator[None]:
    if cluster.setup.consensus == "etcd":
        cluster.etcd.send_signal(signal.SIGSTOP)
        yield
        cluster.etcd.send_signal(signal.SIGCONT)
    else:
        with cluster.down(2, 3):
            yield


def no_controller(cluster: Cluster) -> None:
    """On Raft it needs dedicated controllers."""
    _, brokers = cluster.expected_nodes()
    with cluster.no_pod_stops(*brokers), without_controller(cluster):
        pods = [cluster.pod(node) for node in brokers]
        wait_until("all brokers are unready", lambda: not any(pod.is_ready for pod in pods))
        wait_for_budget(cluster, 0)
        assert not cluster.evict(brokers[0])
        with cluster.undisturbed():
            assert all(pods[0].next_probes("liveness", 1))
            # Its consumer is a new client, which needs the Services.
            cluster.load.verify()


def lose_volume(cluster: Cluster) -> None:
    before = cluster.uids()[2]
    cluster.documented("pvc/data-quorate-2")
    wait_until("node 2 has a new pod", lambda: cluster.uids().get(2, before) != before)


def lost_volume_and_its_return(cluster: Cluster) -> None:
    old = cluster.kubelet.volumes.disk(cluster.namespace, "data-quorate-2")
    with cluster.no_pod_stops(1, 3):
        lose_volume(cluster)
        cluster.settle()
        check_members(cluster)
        cluster.documented("quorate rebalance")
        cluster.load.verify()
        new = cluster.kubelet.volumes.disk(cluster.namespace, "data-quorate-2")
        assert new != old
        with cluster.down(2):
            run("mv", new, f"{new}-replaced")
            run("mv", old, new)
        cluster.settle()
        check_members(cluster)
        # The consumer reads from node 2 where that is the preferred leader.
        cluster.documented("quorate rebalance")
    # The quorum and the partitions now depend on node 2.
    with cluster.down(3):
        cluster.create_topic("after-return", [[2, 1]])
        cluster.load.verify()
        cluster.delete_topic("after-return")


def lost_last_replica(cluster: Cluster) -> None:
    cluster.create_topic("single", [[2]], {"min.insync.replicas": "1"})
    cluster.write("single", [b"lost"])
    lose_volume(cluster)
    pod = cluster.pod(2)
    wait_until("the log names the partition", lambda: "single-0" in pod.output() and "broker accept-loss 2" in pod.output())
    assert all(pod.next_probes("liveness", 1)) and not any(pod.probe_results["readiness"]) and not pod.restarts
    with cluster.no_pod_stops():
        assert "single-0" in cluster.documented("accept-loss")
        cluster.settle()
    cluster.write("single", [b"new"])
    assert [record.value() for record in read_all(cluster.super_user, "single", 1)] == [b"new"]
    cluster.delete_topic("single")
    check_members(cluster)


@contextlib.contextmanager
def may_fail(cluster: Cluster, *nodes: int) -> Iterator[None]:
    """Exempts the present pods of these nodes from the check of exits. They must end within the block."""
    pods = [cluster.pod(node) for node in nodes]
    yield
    for pod in pods:
        pod.exit_code = pod.restarts = 0


def wait_until_stopped(cluster: Cluster, *nodes: int) -> None:
    wait_until(f"the nodes {nodes} wait", lambda: all("recovery.stopped" in cluster.pod(node).output() for node in nodes))


def one_stopped_node(cluster: Cluster) -> None:
    with cluster.no_pod_stops(1, 3):
        with cluster.down(2):
            cluster.documented("recovery.stopped={2}")
        # The kernel drops a SIGTERM for process 1 until that has a handler.
        wait_until_stopped(cluster, 2)
        cluster.documented("delete pod quorate-2")
        wait_until_stopped(cluster, 2)
        pod = cluster.pod(2)
        assert not any(pod.next_probes("startup", 2)) and not pod.probe_results["liveness"]
        cluster.documented("consensus rejoin")
        cluster.documented("--no-hooks")
        cluster.settle()
        assert all(pod.next_probes("liveness", 1))


def recover(cluster: Cluster, lost: tuple[int, ...] = (), option: str = "") -> None:
    cluster.documented("recovery.enabled=true")
    if lost:
        claims = " ".join(f"data-quorate-{node}" for node in lost)
        cluster.documented("delete pvc", edit=("data-quorate-1 data-quorate-2", claims))
    cluster.documented("delete pods")
    wait_until_stopped(cluster, 1)
    wait_until("node 2 is live", lambda: any(cluster.pod(2).probe_results["liveness"]))

    def reaches_all() -> bool:
        with contextlib.suppress(AssertionError):
            return "Voters: 1, 2, 3" in cluster.documented("consensus recover", edit=("--yes", f"--dry-run {option}"))
        return False

    wait_until("no node is absent", reaches_all)
    assert "Generation 2 is prepared" in cluster.documented("consensus recover", edit=("--yes", f"--yes {option}"))
    with cluster.no_pod_stops():
        start_stopped_nodes(cluster)
    end_recovery(cluster)


def start_stopped_nodes(cluster: Cluster) -> None:
    cluster.documented("values --set-json 'recovery.stopped=[]'")
    cluster.kubectl("rollout", "status", "statefulsets", "--timeout=4m")
    cluster.settle()


def end_recovery(cluster: Cluster) -> None:
    cluster.documented("resume-cleanup")
    cluster.documented("recovery.enabled=false")
    cluster.settle()
    check_members(cluster)


def lost_majority(cluster: Cluster) -> None:
    """Only node 3 keeps its volume, so `recover` runs on an empty one."""
    with may_fail(cluster, 1, 2):
        cluster.kubectl("delete", "pvc/data-quorate-1", "pvc/data-quorate-2", "pod/quorate-1", "pod/quorate-2", "--now")
    recover(cluster, lost=(1, 2))


def lost_controllers(cluster: Cluster) -> None:
    """The dedicated controllers bootstrap another cluster before the recovery begins."""
    with cluster.no_pod_stops(100, 101, 102):
        with cluster.down(1, 2, 3):
            # kubectl may mistake a new claim for the deleted one, and wait for ever.
            cluster.kubectl("delete", "pvc", "--wait=false", "--selector=quorate/pool=controllers")
        wait_until("another cluster runs", lambda: all("this cluster is new" in cluster.pod(node).output() for node in (1, 2, 3)))
        recover(cluster, lost=(1, 2, 3), option="--broker quorate-brokers-100.quorate-nodes.kafka.svc.cluster.local:9095")


def restored_etcd(cluster: Cluster) -> None:
    """With a pool, whose pods otherwise have no access to etcd."""
    data, nodes = SCRATCH / f"etcd-of-{cluster.namespace}", sorted(cluster.nodes())
    with without_controller(cluster):
        run("cp", "-a", data, f"{data}-snapshot")
    cluster.create_topic("later", [[100, 101]])
    with may_fail(cluster, *nodes):
        cluster.etcd.kill()
        cluster.etcd.wait()
        run("rm", "-r", data)
        run("mv", f"{data}-snapshot", data)
        cluster.kubectl("delete", "secret", "etcd")
        cluster.start_etcd()
        cluster.documented("recovery.enabled=true", edit=("{1}", "{" + ",".join(map(str, nodes)) + "}"))
        cluster.documented("delete pods", edit=(",quorate/pool=controllers", ""))
        wait_until_stopped(cluster, *nodes)
    for node in nodes:
        cluster.quorate("consensus", "accept-restore", f"/etc/quorate/config/{cluster.pod(node).name}.properties", node=node)
    start_stopped_nodes(cluster)
    end_recovery(cluster)
    cluster.delete_topic("later")


def lost_etcd(cluster: Cluster) -> None:
    """With dedicated controllers, which exit when they find etcd empty."""
    with may_fail(cluster, 1, 2, 3), cluster.no_pod_stops(100, 101, 102):
        cluster.etcd.kill()
        cluster.etcd.wait()
        run("rm", "-r", SCRATCH / f"etcd-of-{cluster.namespace}")
        cluster.kubectl("delete", "secret", "etcd")
        cluster.start_etcd()
        recover(cluster)
